"""Brokers with a schema registry, and a plain client of its API."""

import base64
import contextlib
import io
import json
import struct
import tempfile
import urllib.error
import urllib.parse
import urllib.request

import fastavro

from tests.harness.broker import Broker
from tests.harness.checks import check, wait_until
from tests.harness.ports import reserve_port

SECONDS_MAX = 60


class Registry:
    """A client of the API. `login` is `user:password`, and `tls` is an SSLContext."""

    def __init__(self, url, login=None, tls=None):
        self.url, self.login = url, login
        self.opener = urllib.request.build_opener(
            urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=tls)
        )

    def call(self, method, path, body=None):
        """Returns the status and the JSON of the response. The registry starts to serve a moment after the Kafka listener."""

        def served():
            status, response = self.call_once(method, path, body)
            return None if status == 503 and "does not serve clients" in response["message"] else (status, response)

        return wait_until(served, SECONDS_MAX, "the registry serves")

    def call_once(self, method, path, body):
        headers = {"Content-Type": "application/vnd.schemaregistry.v1+json"}
        if self.login:
            headers["Authorization"] = "Basic " + base64.b64encode(self.login.encode()).decode()
        request = urllib.request.Request(
            self.url + path, None if body is None else json.dumps(body).encode(), headers, method=method
        )
        try:
            response = self.opener.open(request, timeout=SECONDS_MAX)
        except urllib.error.HTTPError as error:
            response = error
        with response:
            return response.status, json.loads(response.read() or "null")

    def ok(self, method, path, body=None):
        """Returns the JSON of a response that must have the status 200."""
        status, response = self.call(method, path, body)
        check(status == 200, f"{method} {path}: {status} {response}")
        return response

    def get(self, path):
        return self.ok("GET", path)

    def register(self, subject, schema, kind="AVRO", **fields):
        """Returns the id of a schema, which is a text or a dictionary."""
        body = {"schema": schema if isinstance(schema, str) else json.dumps(schema), "schemaType": kind, **fields}
        return self.ok("POST", f"/subjects/{urllib.parse.quote(subject, safe='')}/versions", body)["id"]


def add_registry(node):
    """Gives a node the registry's listener, and `node.registry` as its client."""
    address = f"127.0.0.1:{reserve_port()}"
    node.extra, node.registry = {"yeoul.registry.listener": address, **node.extra}, Registry(f"http://{address}")
    return node


@contextlib.contextmanager
def registry_broker(suite, properties=None, prepare=lambda broker: broker):
    """A running broker with `registry`, in a temporary directory. `prepare` can be `add_logins`."""
    with (
        tempfile.TemporaryDirectory(prefix="yeoul-schemas-") as home,
        prepare(add_registry(Broker(home, "yeoul", properties))) as broker,
    ):
        yield broker
        suite.last_words_of(broker)


def record(title, /, **fields):
    """An Avro record with these types."""
    return {"type": "record", "name": title, "fields": [{"name": name, "type": kind} for name, kind in fields.items()]}


def framed(number, payload):
    """Bytes with the prefix of a schema id."""
    return struct.pack(">bi", 0, number) + payload


def avro(number, schema, value):
    """A value in Avro, with the prefix of its schema id."""
    out = io.BytesIO()
    fastavro.schemaless_writer(out, schema, value)
    return framed(number, out.getvalue())
