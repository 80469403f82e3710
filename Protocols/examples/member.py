#!/usr/bin/env python3
"""Consumes topics as a member of a consumer group, prints the records, and commits their offsets.

    pip install grpcio-tools
    ./member.py localhost:9092 GROUP TOPIC...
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
proto, services = grpc.protos_and_services("millrace/v1/groups.proto")


def read(groups, group, member, topics):
    """Processes events until the stream ends. The open stream maintains the membership."""
    request = proto.JoinGroupRequest(
        group=group, member_id=member, topics=topics, records=proto.RecordDelivery())
    for event in groups.Join(request):
        sender = {"group": group, "member_id": member, "member_epoch": event.member_epoch}
        if event.HasField("assignment"):
            # All received records are committed, so acknowledge the revocation of any other partitions.
            owned = [
                proto.TopicPartitions(topic=each.topic, partitions=[each.partition])
                for each in event.assignment.partitions]
            groups.UpdateMember(
                proto.UpdateMemberRequest(owned=owned, has_owned=True, **sender))
        elif event.HasField("records"):
            batch = event.records
            for record in batch.records:
                print(batch.topic, batch.partition, record.offset, record.value.text, flush=True)
            done = proto.OffsetCommit(
                topic=batch.topic, partition=batch.partition, offset=batch.next_offset)
            groups.CommitOffsets(proto.CommitOffsetsRequest(offsets=[done], **sender))


def main(address, group, *topics):
    groups = services.GroupsStub(grpc.insecure_channel(address))
    member = str(uuid.uuid4())
    while True:
        try:
            read(groups, group, member, topics)
        except grpc.RpcError as error:
            if error.code() == grpc.StatusCode.INVALID_ARGUMENT:
                raise
            print("rejoining:", error.details(), file=sys.stderr)
        time.sleep(1)


# No explicit Leave is needed: the member leaves the group when the process exits and its stream closes.
main(*sys.argv[1:])
