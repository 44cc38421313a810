"""@platformatic/kafka, JavaScript."""

from tests.harness.clients.javascript_client import JavaScriptClient


class Client(JavaScriptClient):
    """javascript/platformatic.mjs."""

    name = "platformatic"
    program = "platformatic.mjs"
    package = "@platformatic/kafka"
    lacks = {"static_read": "static members leave the group when the client closes"}
