"""Checks gRPC server reflection against the files in Protocols, and calls a method with the descriptors alone.

    reflection.py BROKER-ADDRESS CONTROLLER-ADDRESS
"""

import queue
import subprocess
import sys
from pathlib import Path

import grpc
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory

PROTOCOLS = Path(__file__).resolve().parents[3] / "Protocols"
SOURCES = [*PROTOCOLS.glob("millrace/v1/*.proto"), *PROTOCOLS.glob("grpc/*/v1/*.proto")]
subprocess.run([sys.executable, "-m", "grpc_tools.protoc", f"-I{PROTOCOLS}", "-odescriptors", *SOURCES], check=True)
FILES = {file.name: file for file in descriptor_pb2.FileDescriptorSet.FromString(Path("descriptors").read_bytes()).file}
BROKER, CONTROLLER = (grpc.insecure_channel(address, [("grpc.enable_http_proxy", 0)]) for address in sys.argv[1:])


def classes(files):
    """Returns the message classes by name; fails if an imported file is missing."""
    return message_factory.GetMessages(files, descriptor_pool.DescriptorPool())


MESSAGES = classes([FILES["grpc/reflection/v1/reflection.proto"]])
Request, Response = (MESSAGES[f"grpc.reflection.v1.ServerReflection{side}"] for side in ("Request", "Response"))


def method(channel=BROKER, version="v1"):
    path = f"/grpc.reflection.{version}.ServerReflection/ServerReflectionInfo"
    return channel.stream_stream(path, response_deserializer=Response.FromString)


def ask(*requests, **options):
    responses = list(method(**options)((request.SerializeToString() for request in requests), timeout=60))
    assert [response.original_request for response in responses] == list(requests)
    return responses


def services(**options):
    return {it.name for it in ask(Request(list_services=""), **options)[0].list_services_response.service}


def files(**query):
    encoded = ask(Request(**query))[0].file_descriptor_response.file_descriptor_proto
    return [descriptor_pb2.FileDescriptorProto.FromString(file) for file in encoded]


public = {f"{file.package}.{service.name}" for file in FILES.values() for service in file.service}
public.add("grpc.reflection.v1alpha.ServerReflection")
assert services() == services(version="v1alpha") == public
assert {"millrace.v1.Quorum"} < services(channel=CONTROLLER) < public - {"millrace.v1.Broker"}
for name, file in FILES.items():
    assert files(file_by_filename=name)[:1] == [file], f"{name} has changed; run Protocols/embed-descriptors"
for symbol in [*public, "millrace.v1.Broker.Produce", "millrace.v1.ProduceRequest.topic", "google.protobuf.NULL_VALUE"]:
    assert classes(files(file_containing_symbol=symbol)), symbol

Metadata = classes(files(file_containing_symbol="millrace.v1.Broker"))["millrace.v1.MetadataResponse"]
assert Metadata.FromString(BROKER.unary_unary("/millrace.v1.Broker/Metadata")(b"", timeout=60)).cluster_id

# An unknown name does not end the stream.
*unknown, known = ask(
    Request(file_containing_symbol="millrace.internal.v1.Raft"), Request(file_by_filename="é"),
    Request(file_containing_extension={"containing_type": "millrace.v1.ProduceRequest", "extension_number": 1}),
    Request(all_extension_numbers_of_type="x"), Request(all_extension_numbers_of_type="millrace.v1.ProduceRequest"))
assert {response.error_response.error_code for response in unknown} == {grpc.StatusCode.NOT_FOUND.value[0]}
assert known.all_extension_numbers_response.base_type_name == "millrace.v1.ProduceRequest"

for request, code in (b"", "INVALID_ARGUMENT"), (b"\x22\xff", "INVALID_ARGUMENT"), (b"x" * 2000, "RESOURCE_EXHAUSTED"):
    call = method()(iter([request]), timeout=60)
    assert call.code().name == code, call.code()

# This comes last, because it uses up the node's rate limit. Small rounds keep its send queue short.
requests = queue.SimpleQueue()
call = method()(iter(requests.get, None), timeout=60)
try:
    while True:
        for _ in range(100):
            requests.put(Request(file_by_filename="x").SerializeToString())
        for _ in range(100):
            next(call)
except grpc.RpcError as error:
    assert "too many reflection requests" in error.details(), error
requests.put(None)
