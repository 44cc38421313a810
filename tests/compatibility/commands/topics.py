"""Compares `topics`."""

from tests.compatibility.commands.cases import Case, each


def topics(title, arguments, **more):
    return Case(f"topics: {title}", "topics", "--bootstrap-server {broker} " + arguments, **more)


TOPICS = [
    topics(
        "create",
        "--create --topic t-{me} --partitions 3 --config retention.ms=9000 --config cleanup.policy=compact,delete",
    ),
    topics("create an existing topic", "--create --topic t-{me}"),
    topics("create an existing topic with --if-not-exists", "--create --topic t-{me} --if-not-exists"),
    topics("a name that can collide", "--create --topic t.1_{me} --partitions 1 --config segment.bytes=1048576"),
    topics("an invalid name", "--create --topic t!{me}"),
    topics("an invalid setting", "--create --topic u-{me} --config nope=1"),
    topics("too many replicas", "--create --topic u-{me} --replication-factor 9"),
    topics("no partitions", "--create --topic u-{me} --partitions 0"),
    topics("list", "--list"),
    topics("list without matches", "--list --topic nothing --exclude-internal"),
    topics("describe all", "--describe"),
    topics("describe topics with settings", "--describe --topic t.*kafka,nothing --topics-with-overrides"),
    topics("describe without matches", "--describe --topic nothing"),
    topics("more partitions", "--alter --topic t-{me} --partitions 5"),
    topics("fewer partitions", "--alter --topic t-{me} --partitions 2"),
    topics("describe a topic", "--describe --topic t-{me}"),
    topics("delete by a pattern", "--delete --topic t.*{me}"),
    topics("delete without matches", "--delete --topic nothing.*{me}"),
    topics("two actions", "--list --create --topic t", says=True),
    topics("a flag of another action", "--list --partitions 3", says=True),
    topics("no topic", "--create", says=True),
]


@each(TOPICS)
def test_topics(commands, case):
    commands.compare(case, among=TOPICS)
