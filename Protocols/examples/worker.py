#!/usr/bin/env python3
"""Consumes topics as a worker of a share group, and accepts each record after printing it.

    pip install grpcio-tools
    ./worker.py localhost:9092 GROUP TOPIC...
"""
import pathlib
import sys
import time
import uuid

import grpc

if len(sys.argv) < 4:
    sys.exit(__doc__)

# grpcio-tools generates the classes at run time from the .proto files in this directory.
sys.path.append(str(pathlib.Path(__file__).resolve().parents[1]))
proto, services = grpc.protos_and_services("millrace/v1/queues.proto")

address, group, *topics = sys.argv[1:]
queues = services.QueuesStub(grpc.insecure_channel(address))
worker = {"group": group, "worker": str(uuid.uuid4())}
while True:
    try:
        for job in queues.Acquire(proto.AcquireRequest(**worker, topics=topics, max_records=5)).records:
            print(job.topic, job.partition, job.record.offset, job.record.value.text, flush=True)
            # ACKNOWLEDGE_TYPE_RELEASE would redeliver the record, and _REJECT would send it to the dead-letter topic.
            ack = proto.Acknowledgement(
                topic=job.topic, partition=job.partition, offset=job.record.offset, type=proto.ACKNOWLEDGE_TYPE_ACCEPT)
            for failed in queues.Acknowledge(proto.AcknowledgeRequest(**worker, acknowledgements=[ack])).errors:
                print(failed.message, file=sys.stderr)
    except grpc.RpcError as error:
        # Unacknowledged records are redelivered when their locks expire.
        print(error.details(), file=sys.stderr)
        time.sleep(1)
