"""Generates a request for every method, page and Kafka API from their definitions, so that none is missed.

Each request refers to the topic, group or other resource named `NAME`.
"""

import io
import re
import struct
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
NAME = "private"


def methods():
    """The path of each method, with a request in JSON."""
    for file in sorted(ROOT.glob("Protocols/millrace/**/*.proto")):
        text = re.sub(r"//.*", "", file.read_text())
        package = re.search(r"package (\S+);", text)[1]
        for service, body in re.findall(r"service (\w+) \{(.*?)\n\}", text, re.S):
            for method, request in re.findall(r"rpc (\w+)\((?:stream )?(\w+)\)", body):
                fields = re.search(r"message %s \{(\}|.*?\n\})" % request, text, re.S)[1]
                names = re.findall(r"^  string (topic|name|group) =", fields, re.M)
                more = {"latest": True} if method == "ListOffsets" else {}
                yield f"/{package}.{service}/{method}", dict.fromkeys(names, NAME) | more


def pages():
    sources = "".join(file.read_text() for file in ROOT.glob("Sources/**/*.swift"))
    return sorted(set(re.findall(r'(?:page|register)\(\s*"(/[\w-]*)"', sources)))


def within(text, version):
    first, _, last = text.partition("...")
    return int(first) <= version <= (int(last or 99) if "..." in text else int(first))


class KafkaAPI:
    """Encodes requests and decodes the error codes of responses, following Protocols/kafka/messages.txt."""

    NUMBERS = {
        "bool": "?", "int8": "b", "int16": "h", "uint16": "H", "error": "h", "int32": "i", "int64": "q", "float64": "d"}
    VALUES = {
        "acks": -1, "resourceType": 2, "endpointType": 1, "sessionEpoch": -1, "replicaID": -1, "stateFilters": "Ongoing"}

    def __init__(self, text):
        head, *lines = [line for line in text.splitlines() if line.strip() and line.strip()[0] != "#"]
        key, self.name, _, _, flexible = head.split()
        self.key, self.flexible = int(key), 99 if flexible == "never" else int(flexible)
        self.sides, structs, parents = {}, {}, []
        for line in lines:
            depth = (len(line) - len(line.lstrip())) // 4
            if depth == 0:
                parents = [self.sides.setdefault(line, {"type": line, "own": []})]
                continue
            name, rest = line.strip().split(": ")
            kind, *notes = rest.split(", ")
            field = {"name": name, "kind": kind, "type": kind.strip("[]?"), "notes": notes, "own": []}
            field["earlier"] = structs.get(field["type"])
            parents[depth:] = [field]
            parents[depth - 1]["own"].append(field)
            structs[parents[depth - 1]["type"]] = parents[depth - 1]["own"]

    @staticmethod
    def fields(parent, version):
        return [
            field for field in parent["own"] or parent.get("earlier") or []
            if all(within(note, version) if note[0].isdigit() else note[:3] != "tag" for note in field["notes"])]

    def write(self, parent, version, values):
        flexible, data = version >= self.flexible, b""

        def length(count, code):
            return bytes([count + 1]) if flexible else struct.pack(">" + code, count)

        for field in self.fields(parent, version):
            kind, value = field["type"], values.get(field["name"], self.VALUES.get(field["name"]))
            if field["kind"][0] == "[":
                data += length(1, "i")
            if kind in self.NUMBERS:
                data += struct.pack(">" + self.NUMBERS[kind], value or 0)
            elif kind in ("string", "bytes", "records"):
                text = (value or NAME).encode()
                data += length(len(text), "h" if kind == "string" else "i") + text
            elif kind == "uuid":
                data += values["topicID"]
            else:
                data += b"\xff" if field["kind"] == kind + "?" else self.write(field, version, values)
        return data + (b"\0" if flexible else b"")

    def read(self, parent, version, data):
        """Yields the type or name, and the value, of each number."""
        flexible = version >= self.flexible

        def number(code):
            return struct.unpack(">" + code, data.read(struct.calcsize(code)))[0]

        def varint():
            byte = number("B")
            return byte if byte < 128 else byte - 128 + (varint() << 7)

        def length(code):
            return max(0, varint() - 1 if flexible else number(code))

        for field in self.fields(parent, version):
            kind = field["type"]
            for _ in range(length("i") if field["kind"][0] == "[" else 1):
                if kind in self.NUMBERS:
                    yield "error" if kind == "error" else field["name"], number(self.NUMBERS[kind])
                elif kind in ("string", "bytes", "records", "uuid"):
                    data.read(16 if kind == "uuid" else length("h" if kind == "string" else "i"))
                elif field["kind"] != kind + "?" or number("b") >= 0:
                    yield from self.read(field, version, data)
        for _ in range(varint() if flexible else 0):
            varint()
            data.read(varint())

    def ask(self, connection, version, **values):
        """Returns the response's numeric fields and its bytes, or None if the connection was closed."""
        tags = b"\0" if version >= self.flexible else b""
        request = struct.pack(">hhih", self.key, version, 1, -1) + tags
        request += self.write(self.sides["request"], version, values)
        connection.sendall(struct.pack(">i", len(request)) + request)
        stream = connection.makefile("rb")
        size = stream.read(4)
        if not size:
            return None
        answer = stream.read(struct.unpack(">i", size)[0])[4 + len(tags):]
        return list(self.read(self.sides["response"], version, io.BytesIO(answer))), answer


KAFKA = {
    api.name: api
    for api in map(KafkaAPI, (ROOT / "Protocols/kafka/messages.txt").read_text().split("\napi ")[1:])}


def offered(connection):
    """Returns each API and version that a broker supports, except those of connection setup."""
    numbers = [value for _, value in KAFKA["ApiVersions"].ask(connection, 0)[0][1:]]
    for key, first, last in zip(*[iter(numbers)] * 3):
        api = next(api for api in KAFKA.values() if api.key == key)
        if api.name not in ("ApiVersions", "SaslHandshake", "SaslAuthenticate"):
            yield from ((api, version) for version in range(3 if key == 0 else first, last + 1))
