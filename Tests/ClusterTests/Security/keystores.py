"""Writes Java's key stores from the PEM files in the current directory, without needing Java."""

import hashlib
import struct
from pathlib import Path

from secured import openssl


def write_jks(path, name, password):
    """Writes the key and certificate of `name`, and the CA as a trusted entry."""
    def sha1(data):
        return hashlib.sha1(password.encode("utf-16-be") + data).digest()

    def block(data, size=4):
        return len(data).to_bytes(size, "big") + data

    def certificate(owner):
        return block(b"X.509", 2) + block(openssl(f"x509 -in {owner}.pem -outform DER"))

    key, masks = openssl(f"pkcs8 -topk8 -nocrypt -in {name}.key -outform DER"), bytes(20)
    while len(masks) < len(key) + 20:
        masks += sha1(masks[-20:])
    secret = masks[:20] + bytes(a ^ b for a, b in zip(key, masks[20:])) + sha1(key)
    algorithm = bytes.fromhex("300e060a2b060104012a021101010500")
    protected = b"\x30\x81" + block(algorithm + b"\x04\x81" + block(secret, 1), 1)
    content = (struct.pack(">III", 0xFEEDFEED, 2, 2)
               + struct.pack(">IHcQ", 1, 1, b"k", 0) + block(protected) + struct.pack(">I", 1) + certificate(name)
               + struct.pack(">IHcQ", 2, 1, b"t", 0) + certificate("ca"))
    Path(path).write_bytes(content + sha1(b"Mighty Aphrodite" + content))


def client_properties(name):
    """Yields the TLS properties of a Java client for each format of store."""
    write_jks("store.jks", name, "changeit")
    openssl(f"pkcs12 -export -in {name}.pem -inkey {name}.key -certfile ca.pem -passout pass:changeit -out store.p12")
    for path in "store.jks", "store.p12":
        yield "".join(f"ssl.{kind}store.location={path}\nssl.{kind}store.password=changeit\n" for kind in ("key", "trust"))
    inline = {
        "truststore.certificates": Path("ca.pem").read_text(), "key.password": "changeit",
        "keystore.certificate.chain": Path(f"{name}.pem").read_text(),
        "keystore.key": openssl(f"pkcs8 -topk8 -in {name}.key -passout pass:changeit").decode()}
    yield "".join(f"ssl.{key}={' '.join(text.split())}\n" for key, text in inline.items())
