#!/usr/bin/env python3
"""Prints the records of topics as a worker of a share group, and accepts each when it is printed.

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

# The folder with the .proto files, from which grpcio-tools makes the classes that are used here.
sys.path.append(str(pathlib.Path(__file__).resolve().parents[1]))
proto, services = grpc.protos_and_services("millrace/v1/queues.proto")

address, group, *topics = sys.argv[1:]
queues = services.QueuesStub(grpc.insecure_channel(address))
worker = {"group": group, "worker": str(uuid.uuid4())}
while True:
    try:
        for job in queues.Acquire(proto.AcquireRequest(**worker, topics=topics, max_records=5)).records:
            print(job.topic, job.partition, job.record.offset, job.record.value.text, flush=True)
            # VERDICT_RELEASE has it delivered again, and VERDICT_REJECT makes it a dead letter.
            verdict = proto.RecordVerdict(
                topic=job.topic, partition=job.partition, offset=job.record.offset, verdict=proto.VERDICT_ACCEPT)
            for refused in queues.Acknowledge(proto.AcknowledgeRequest(**worker, verdicts=[verdict])).refused:
                print(refused.message, file=sys.stderr)
    except grpc.RpcError as error:
        # What was not acknowledged comes again when its lock has run out.
        print(error.details(), file=sys.stderr)
        time.sleep(1)
