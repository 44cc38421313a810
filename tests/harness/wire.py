"""Sends requests and receives responses over one connection."""

import base64
import hashlib
import hmac
import os
import socket
import struct
from collections.abc import Generator
from typing import Any, Self

from tests.harness.broker import receive
from tests.harness.codec import Fields, Malformed, decode, encode, request_header, response_header_size
from tests.harness.schema import apis, request, response

ANSWER_SECONDS = 5
CLIENT_ID = "differential"
KEYS = {name: key for key, name in apis().items()}


def framed(content: bytes) -> bytes:
    """Returns the content with its size in front."""
    return struct.pack(">i", len(content)) + content


def whole_request(
    api: str, version: int, fields: Fields, correlation_id: int, client_id: str | None = CLIENT_ID
) -> bytes:
    """Returns a complete request as bytes."""
    message = request(api)
    header = request_header(message.key, version, correlation_id, client_id, version in message.flexible)
    return framed(header + encode(message, version, fields))


def read_answer(api: str, version: int, correlation_id: int, frame: bytes) -> Fields:
    """Returns the fields of a response. Fails if the correlation id or the format is wrong."""
    size = response_header_size(api, version in request(api).flexible)
    (found,) = struct.unpack_from(">i", frame)
    if found != correlation_id:
        raise Malformed(f"correlation id {found}, expected {correlation_id}")
    return decode(response(api), answered_version(api, version, frame[size:]), frame[size:])


def answered_version(api: str, version: int, body: bytes) -> int:
    """Returns the version of the response. For an unsupported version of ApiVersions, the broker responds with version 0."""
    is_refused = api == "ApiVersions" and body[:2] == b"\0\x23"
    return 0 if is_refused else version


class Closed(Exception):
    """The broker has closed the connection."""


class LoginFailed(Exception):
    """The broker has rejected a login. The arguments are the error code and the message."""


def scram_messages(mechanism: str, user: str, password: str, extension: str = "") -> Generator[bytes, bytes, None]:
    """A generator of the client's SCRAM messages, which receives the server's messages. It checks the server's signature."""
    digest = mechanism.removeprefix("SCRAM-").replace("-", "").lower()
    bare = f"n={user.replace('=', '=3D').replace(',', '=2C')},r={os.urandom(12).hex()}{extension}"
    challenge = (yield f"n,,{bare}".encode()).decode()
    fields = dict(field.split("=", 1) for field in challenge.split(","))
    salted = hashlib.pbkdf2_hmac(digest, password.encode(), base64.b64decode(fields["s"]), int(fields["i"]))
    client_key = hmac.digest(salted, b"Client Key", digest)
    last = f"c=biws,r={fields['r']}"
    signed = f"{bare},{challenge},{last}".encode()
    signature = hmac.digest(hashlib.new(digest, client_key).digest(), signed, digest)
    proof = bytes(a ^ b for a, b in zip(client_key, signature, strict=True))
    verifier = yield f"{last},p=".encode() + base64.b64encode(proof)

    server_key = hmac.digest(salted, b"Server Key", digest)
    if verifier != b"v=" + base64.b64encode(hmac.digest(server_key, signed, digest)):
        raise Malformed(f"the server's signature {verifier} is wrong")


def login_messages(mechanism: str, user: str, password: str, extension: str = "") -> Generator[bytes, Any, None]:
    """Like scram_messages, for any mechanism. For OAUTHBEARER, the password is the token."""
    if mechanism == "PLAIN":
        yield f"\0{user}\0{password}".encode()
    elif mechanism == "OAUTHBEARER":
        if (yield f"n,,\1auth=Bearer {password}\1\1".encode()):
            yield b"\1"
    else:
        yield from scram_messages(mechanism, user, password, extension)


class Connection:
    """A connection to a broker. Correlation ids start at 1.

    An API is named as in Kafka's protocol, for example "Metadata". A call raises `Closed` if the broker has closed the
    connection, and `TimeoutError` if a response takes more than `seconds`. Callers check the error codes.
    """

    def __init__(self, port: int, host: str = "127.0.0.1", seconds: float = ANSWER_SECONDS) -> None:
        self.socket = socket.create_connection((host, port), timeout=seconds)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.asked = []
        self.last_id = 0
        self.session_lifetime_ms = 0

    def send(self, api: str, version: int, fields: Fields, client_id: str | None = CLIENT_ID) -> None:
        """Sends a request without waiting for the response."""
        self.last_id += 1
        self.asked.append((api, version, self.last_id))
        self.send_bytes(whole_request(api, version, fields, self.last_id, client_id))

    def send_bytes(self, data: bytes) -> None:
        """Sends bytes, which do not need to be a valid request."""
        try:
            self.socket.sendall(data)
        except OSError as error:
            raise Closed from error

    def receive_frame(self) -> bytes:
        """Returns the next response without its size."""
        try:
            (size,) = struct.unpack(">i", receive(self.socket, 4))
            return receive(self.socket, size)
        except TimeoutError:
            raise
        except OSError as error:
            raise Closed from error

    def receive(self) -> Fields:
        """Returns the response to the oldest pending request."""
        api, version, correlation_id = self.asked.pop(0)
        return read_answer(api, version, correlation_id, self.receive_frame())

    def forget(self) -> None:
        """Removes the newest request from the pending requests, because no response will arrive for it."""
        self.asked.pop()

    def ask(self, api: str, version: int, fields: Fields) -> Fields:
        """Sends a request, and returns its response."""
        self.send(api, version, fields)
        return self.receive()

    def log_in(self, user: str, password: str, mechanism: str = "PLAIN", is_token: bool = False) -> Self:
        """Logs in or authenticates again, and returns the connection. For a delegation token, pass its id and its HMAC in Base64."""
        code = self.ask("SaslHandshake", 1, {"mechanism": mechanism})["error_code"]
        if code:
            raise LoginFailed(code, None)

        messages = login_messages(mechanism, user, password, ",tokenauth=true" if is_token else "")
        reply = None
        while True:
            try:
                reply = self.authenticate(messages.send(reply))
            except StopIteration:
                return self

    def authenticate(self, token: bytes) -> bytes:
        """Sends a SASL token, and returns the server's token."""
        answer = self.ask("SaslAuthenticate", 2, {"auth_bytes": token})
        if answer["error_code"]:
            raise LoginFailed(answer["error_code"], answer["error_message"])
        self.session_lifetime_ms = answer["session_lifetime_ms"]
        return answer["auth_bytes"]

    def close(self) -> None:
        """Closes the connection."""
        self.socket.close()
