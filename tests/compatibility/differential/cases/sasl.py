"""The SASL APIs on a listener without SASL. tests/operations/security/logins.py tests logins, also against Apache Kafka."""

from tests.compatibility.differential.script import Ask, Case

CASES = [
    Case(
        "SaslHandshake",
        "a listener without SASL",
        *[Ask("SaslHandshake", {"mechanism": name}) for name in ("PLAIN", "")],
    ),
    Case("SaslAuthenticate", "a listener without SASL", Ask("SaslAuthenticate", {"auth_bytes": b"\0ann\0pencil"})),
]
