"""A denial protects its topic: no typo and no copy of Yeoul's own gets past it."""

import pytest

from tests.harness.broker import Broker
from tests.harness.commands import yeoul

AUTHORIZER = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
}


@pytest.mark.parametrize(
    ("flags", "cause"),
    [
        ("User:bob --topic cards*", "matches no topic"),
        ("User:bob --topic cards,wages", "Repeat --topic"),
        ("user:bob --topic cards", "matches no login"),
        ("User:bob --topic cards --deny-host laptop", "matches no client"),
    ],
)
def test_a_denial_that_matches_nothing_is_refused_before_any_request(flags, cause):
    done = yeoul("acls", "--bootstrap-server", "127.0.0.1:1", "--add", "--deny-principal", *flags.split(), code=1)

    assert cause in done.stdout + done.stderr


def test_a_skip_saves_records_only_where_the_denials_of_their_topic_apply(tmp_path):
    with Broker(tmp_path, "yeoul", AUTHORIZER) as broker:

        def run(line, **options):
            return yeoul(*line.split(), "--bootstrap-server", broker.bootstrap, **options)

        run("topics create pay.cards")
        run("produce pay.cards", stdin="4111\n4222\n")
        run("consume pay.cards --group billing --from-beginning --max-messages 1")
        run("acls --add --allow-principal User:bob --operation Read --topic pay. --resource-pattern-type prefixed")
        run("acls --add --deny-principal User:bob --operation Read --topic pay.cards")
        skip = "groups skip billing --to-latest --save-to pay.skipped --execute"

        assert "Add that denial to pay.skipped" in run(skip, code=1).stderr
        assert run("consume pay.skipped --exit-at-end").stdout == ""

        run("acls --add --deny-principal User:bob --operation Read --topic pay.skipped")
        run(skip)
        assert run("consume pay.skipped --exit-at-end").stdout == "4222\n"
