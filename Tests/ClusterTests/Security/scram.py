"""An independent client for SCRAM in HTTP headers, which tries what an eavesdropper could."""

import hashlib
import hmac
from base64 import b64decode, b64encode
from http.client import HTTPConnection

MECHANISM = "SCRAM-SHA-512"


def call(connection, message, path="/millrace.v1.Broker/Metadata"):
    """Returns the HTTP status and the server's SCRAM message."""
    headers = {"content-type": "application/json"}
    if message is not None:
        headers["authorization"] = f"{MECHANISM} {b64encode(message.encode()).decode()}"
    connection.request("POST", path, b"{}", headers)
    response = connection.getresponse()
    response.read()
    return response.status, b64decode(response.getheader("millrace-authentication", " ").split(" ")[1]).decode()


def start(connection, user, password):
    """Obtains a challenge, and returns the client-final message."""
    first = f"n={user},r=nonce"
    _, challenge = call(connection, "n,," + first, "/grpc.health.v1.Health/Check")
    nonce, salt, iterations = (field[2:] for field in challenge.split(","))
    salted = hashlib.pbkdf2_hmac("sha512", password.encode(), b64decode(salt), int(iterations))
    key, last = hmac.digest(salted, b"Client Key", "sha512"), f"c=biws,r={nonce}"
    signature = hmac.digest(hashlib.sha512(key).digest(), f"{first},{challenge},{last}".encode(), "sha512")
    return f"{last},p={b64encode(bytes(a ^ b for a, b in zip(key, signature))).decode()}"


def check_that_a_proof_cannot_be_replayed(port, user, password):
    own, other = (HTTPConnection("127.0.0.1", port, timeout=60) for _ in range(2))
    proof = start(own, user, password)
    assert [call(own, message)[0] for message in (proof, proof, None)] == [200, 200, 401]
    for message in proof, "", "," * 3500, f"n,,n={user},r=nonce":
        assert call(other, message)[0] == 401, message
    other.close()
    late = start(other, user, password)
    # A challenge takes one answer.
    assert [call(other, message)[0] for message in (proof, late)] == [401, 401]
