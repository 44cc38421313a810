"""kafkajs, JavaScript. It supports gzip itself, and the other codecs through packages."""

from tests.harness.clients.javascript_client import JavaScriptClient


class Client(JavaScriptClient):
    """javascript/kafkajs.mjs."""

    name = "kafkajs"
    program = "kafkajs.mjs"
    package = "kafkajs"
    lacks = {
        "null headers": "the client cannot send headers with a null value",
        "static_read": "the client does not support static members",
    }
