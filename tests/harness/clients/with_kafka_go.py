"""segmentio/kafka-go, Go."""

from tests.harness.clients.go_client import GoClient


class Client(GoClient):
    """go/kafkago/main.go."""

    name = "kafka-go"
    program = "kafkago"
    module = "github.com/segmentio/kafka-go"
    lacks = {
        "empties": "the client reads an empty key or value as null",
        "null headers": "the client reads a null value of a header as an empty value",
        "idempotence": "the client has no idempotent producer",
        "transactional": "the client has no transactional producer",
        "read_committed": "the client does not skip aborted records",
        "static_read": "the client does not support static members",
        "delete_records": "the client does not support this request",
    }
