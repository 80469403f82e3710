"""Generates requests in which one string or one list is inflated, for every Kafka API and every RPC method.

The fields come from Protocols/kafka/messages.txt and the .proto files, so that a new one is covered without a change
here. What is not inflated is plausible and names the existing topic or group, so that a request reaches its handler.
"""

import base64
import json
import re
import struct
from dataclasses import dataclass, field as default

from contract import NAME, ROOT

LONG_NAME = "x" * 32_000
LONGEST_TOPIC = "x" * 249
# Unicode normalization, which comparing or hashing a Swift string implies, is quadratic in a run of combining marks.
COMBINING = "a" + "\u0301" * 8_000 + "\u0323" * 8_000
# More elements than a request may have: of numbers, and of anything else.
TOO_MANY_NUMBERS, TOO_MANY = 1_100_000, 300_000
# The index of a list's first element. Its successors have the same encoded length.
FIRST = 100_000

VALUES = {
    "acks": -1, "resourceType": 2, "endpointType": 1, "sessionEpoch": -1, "replicaID": -1, "timestamp": -1,
    "memberEpoch": -1, "sessionTimeoutMilliseconds": 10_000, "rebalanceTimeoutMilliseconds": 1, "maxBytes": 1_000,
    "partitionCount": 1, "replicationFactor": 1, "protocolType": "consumer", "validateOnly": True,
    "includeDocumentation": True, "includeAuthorizedOperations": True, "includeTopicAuthorizedOperations": True,
    "configurationKeys": "retention.ms", "resource_type": 1, "validate_only": True, "names": "retention.ms",
    "max_wait_ms": 0, "member_id": "", "topic_id": "", "topic_pattern": "", "assignor": "", "client_assignors": "",
    "instance_id": "", "type": 1, "path": "", "subscribedTopicRegex": "", "serverAssignor": "uniform"}
# Members join groups of their own, because the offsets of a group with members cannot be committed from outside.
KAFKA_VALUES = {
    "JoinGroup": {"groupID": "classic", "memberID": ""}, "ShareGroupHeartbeat": {"memberEpoch": 0},
    "ConsumerGroupHeartbeat": {"groupID": "consumer", "memberEpoch": 0}, "ShareFetch": {"sessionEpoch": 0}}


@dataclass(eq=False)
class Field:
    name: str
    type: str
    is_list: bool = False
    fields: list = default(default_factory=list)
    number: int = 0
    is_nullable: bool = False


@dataclass
class Plan:
    """How one request differs from the plausible one."""
    label: str
    strings: dict = default(default_factory=dict)
    list: Field = None
    count: int = 0
    # "same": identical elements; "distinct": other names and partitions; "empty": the smallest elements.
    elements: str = "same"


def plans(fields, count, path="", outer=()):
    """Inflates each string, each list, and each list together with each string in an enclosing scope."""
    outer = [*outer, *(field for field in fields if field.type == "string" and not field.is_list)]
    for field in fields:
        label = path + field.name
        if field.type == "string":
            yield Plan(f"{label} is long", {field: LONG_NAME})
            yield Plan(f"{label} has combining marks", {field: COMBINING})
        if field.is_list:
            yield Plan(f"{label} has duplicates", {}, field, count)
            yield Plan(f"{label} has distinct elements", {}, field, count, "distinct")
            too_many = TOO_MANY_NUMBERS if field.type.startswith(("int", "number")) else TOO_MANY
            yield Plan(f"{label} has too many elements", {}, field, too_many, "empty")
            for string in outer:
                for text in [LONG_NAME, LONGEST_TOPIC] if string.name in ("name", "topic") else [LONG_NAME]:
                    yield Plan(
                        f"{label} under a {string.name} of {len(text)} bytes", {string: text}, field, count, "distinct")
        yield from plans(field.fields, count, label + ".", outer)


def varint(number):
    number &= (1 << 64) - 1
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


class Encoder:
    """Writes the request of a plan. Subclasses know the format."""

    def __init__(self, plan):
        self.plan, self.values = plan, VALUES

    def value(self, field, form):
        """The value of a string or number in an element of the given form."""
        is_text = field.type in ("string", "bytes", "records")
        if form == "empty":
            return "" if is_text else 0
        if form == "distinct" and (field.type == "string" or field.name == "partition" or field.is_list):
            return f"n{FIRST}" if is_text else FIRST
        value = self.plan.strings.get(field, self.values.get(field.name))
        return value if isinstance(value, str if is_text else int) else NAME if is_text else 0

    def items(self, field, form):
        """The encoded elements of a list, or the one value of another field."""
        if field is not self.plan.list:
            return [self.item(field, form if form != "distinct" or not field.is_list else "same")]
        first = self.item(field, self.plan.elements)
        if self.plan.elements != "distinct" or field.type == "int8":
            return [first] * self.plan.count
        index = (lambda number: b"%d" % number) if b"%d" % FIRST in first else self.index
        parts = first.split(index(FIRST))
        return [index(FIRST + number).join(parts) for number in range(self.plan.count)]


class KafkaEncoder(Encoder):
    def __init__(self, plan, api, version, topic_id):
        super().__init__(plan)
        self.values = VALUES | KAFKA_VALUES.get(api.name, {})
        self.api, self.version, self.topic_id, self.flexible = api, version, topic_id, version >= api.flexible

    @staticmethod
    def index(number):
        return struct.pack(">i", number)

    def length(self, count, code):
        return varint(count + 1) if self.flexible else struct.pack(">" + code, count)

    def item(self, field, form):
        if field.fields:
            return b"\1" * (field.is_nullable and not field.is_list) + self.message(field.fields, form)
        if field.type == "uuid":
            return self.topic_id
        value = self.value(field, form)
        if isinstance(value, str):
            return self.length(len(value.encode()), "h" if field.type == "string" else "i") + value.encode()
        return struct.pack(">" + self.api.NUMBERS[field.type], value % 100 if field.type == "int8" else value)

    def message(self, fields, form="same"):
        data = b""
        for field in fields:
            if not field.is_list:
                data += self.item(field, form)
                continue
            items = [] if form == "empty" else self.items(field, form)
            data += self.length(len(items), "i") + b"".join(items)
        return data + b"\0" * self.flexible

    def request(self, fields):
        data = struct.pack(">hhih", self.api.key, self.version, 1, -1) + b"\0" * self.flexible + self.message(fields)
        return struct.pack(">i", len(data)) + data


class RPCEncoder(Encoder):
    def present(self, fields, form):
        """Leaves out lists and alternatives that do not lead to what is inflated; they often exclude each other."""
        def leads(field):
            return field is self.plan.list or field in self.plan.strings or any(map(leads, field.fields))

        return [] if form == "empty" else [
            field for field in fields
            if leads(field) or field.type != "bytes" and field.number > 0 and (
                field.name in ("topics", "records") and field.is_list or not field.is_list)]


class ProtobufEncoder(RPCEncoder):
    CONTENT_TYPE = "application/proto"
    index = staticmethod(varint)

    def item(self, field, form):
        if field.type == "number":
            return varint(self.value(field, form))
        data = self.message(field.fields, form) if field.type in ("message", "map") else self.value(field, form).encode()
        return varint(abs(field.number) << 3 | 2) + varint(len(data)) + data

    def message(self, fields, form="same"):
        data = b""
        for field in self.present(fields, form):
            items = b"".join(self.items(field, form))
            if field.type == "number":
                data += varint(abs(field.number) << 3 | 2 * field.is_list) + varint(len(items)) * field.is_list
            data += items
        return data


class JSONEncoder(RPCEncoder):
    CONTENT_TYPE = "application/json"

    @staticmethod
    def index(number):
        return b"%d" % number

    def item(self, field, form):
        if field.type == "map":
            return b":".join(self.item(part, form) for part in field.fields)
        if field.type == "message":
            return self.message(field.fields, form)
        value = self.value(field, form)
        if field.type == "bytes":
            value = base64.b64encode(value.encode()).decode()
        return json.dumps(bool(value) if field.name in BOOLEANS else value, ensure_ascii=False).encode()

    def message(self, fields, form="same"):
        return b"{%s}" % b",".join(
            b'"%s":' % field.name.encode() + (b"{%s}" if field.type == "map" else b"[%s]" if field.is_list else b"%s")
            % b",".join(self.items(field, form)) for field in self.present(fields, form))


def kafka_fields(api, parent, version):
    return [
        Field(field["name"], field["type"], field["kind"][0] == "[", kafka_fields(api, field, version),
              is_nullable=field["kind"][-1] == "?")
        for field in api.fields(parent, version)]


def kafka_requests(api, versions, count, topic_id, all_versions=False):
    """Yields a label, the number of inflated elements and the frame of each request.

    Without all_versions, each plan is sent in the newest version that has its fields.
    """
    seen = set()
    for version in sorted(versions, reverse=True):
        fields = kafka_fields(api, api.sides["request"], version)
        # An id would take precedence over the name beside it.
        has_names = api.name in ("Metadata", "DeleteTopics")
        for plan in plans(fields, count):
            if all_versions or plan.label not in seen:
                seen.add(plan.label)
                encoder = KafkaEncoder(plan, api, version, bytes(16) if has_names else topic_id)
                yield f"{api.name} {version}: {plan.label}", plan.count, encoder.request(fields)


def parse_protos():
    """Returns the fields of each message by its full name, and the path and request type of each method."""
    messages, methods = {}, []
    for file in sorted(ROOT.glob("Protocols/millrace/**/*.proto")):
        text = re.sub(r"//.*", "", file.read_text())
        scopes = [("package", re.search(r"package (\S+);", text)[1])]
        for statement, end in re.findall(r"([^{};]*)([{};])", text):
            scope = ".".join(name for kind, name in scopes if kind != "oneof")
            method = re.search(r"rpc (\w+)\((?:stream )?(\w+)\)", statement)
            field = re.fullmatch(r"\s*(repeated |optional )?(map<.*>|[\w.]+) (\w+) = (\d+).*", statement, re.S)
            if end == "{":
                scopes.append(statement.split())
                if scopes[-1][0] == "message":
                    messages[f"{scope}.{scopes[-1][1]}"] = []
            elif end == "}":
                scopes.pop()
            elif method:
                methods.append((f"/{scope}/{method[1]}", f"{scopes[0][1]}.{method[2]}"))
            elif field and scopes[-1][0] in ("message", "oneof"):
                # A negative number marks an alternative of a oneof.
                number = -int(field[4]) if scopes[-1][0] == "oneof" else int(field[4])
                messages[scope].append((field[3], field[2], field[1] == "repeated ", number))
    return messages, methods


MESSAGES, METHODS = parse_protos()
BOOLEANS = {name for fields in MESSAGES.values() for name, kind, _, _ in fields if kind == "bool"}


def rpc_fields(message):
    fields = []
    for name, kind, is_list, number in MESSAGES[message]:
        scopes = message.split(".")
        candidates = [".".join([*scopes[:length], kind]) for length in range(len(scopes), -1, -1)]
        inner = next((candidate for candidate in candidates if candidate in MESSAGES), None)
        if kind.startswith("map<"):
            entry = [Field("key", "string", number=1), Field("value", "string", number=2)]
            fields.append(Field(name, "map", True, entry, number))
        elif inner:
            fields.append(Field(name, "message", is_list, rpc_fields(inner), number))
        elif not kind.startswith("google."):
            fields.append(Field(name, kind if kind in ("string", "bytes") else "number", is_list, [], number))
    return fields


def rpc_requests(count):
    """Yields the path, a label, the number of inflated elements, the content type and the body of each request."""
    for path, message in METHODS:
        fields = rpc_fields(message)
        for plan in plans(fields, count):
            for encoder in (ProtobufEncoder(plan), JSONEncoder(plan)):
                label = f"{path} as {encoder.CONTENT_TYPE}: {plan.label}"
                yield path, label, plan.count, encoder.CONTENT_TYPE, encoder.message(fields)
