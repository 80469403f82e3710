#!/usr/bin/env python3
"""Prints the records of topics as a member of a consumer group, and commits what it has printed.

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

# The folder with the .proto files, from which grpcio-tools makes the classes that are used here.
sys.path.append(str(pathlib.Path(__file__).resolve().parents[1]))
proto, services = grpc.protos_and_services("millrace/v1/groups.proto")


def read(groups, group, member, topics):
    """Stays in the group for as long as the stream lasts, however long the records take."""
    request = proto.JoinGroupRequest(
        group=group, member_id=member, topics=topics, records=proto.RecordDelivery())
    for event in groups.Join(request):
        sender = {"group": group, "member_id": member, "member_epoch": event.member_epoch}
        if event.HasField("assignment"):
            # What is not in the list any more has been printed and committed: others may have it now.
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
            print("joining again:", error.details(), file=sys.stderr)
        time.sleep(1)


# However this process ends, its stream does too, and so the group learns that this member has left.
main(*sys.argv[1:])
