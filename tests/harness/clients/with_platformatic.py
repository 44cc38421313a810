"""@platformatic/kafka, JavaScript."""

from tests.harness.clients.javascript_client import JavaScriptClient


class Client(JavaScriptClient):
    """javascript/platformatic.mjs."""

    name = "platformatic"
    program = "platformatic.mjs"
    package = "@platformatic/kafka"
    lacks = {
        "zstd": "the client needs Node.js 22.15 or later for zstd",
        "static_read": "static members leave the group when the client closes",
    }
