"""Compares how console-producer converts lines to records: every property of Kafka's line reader, from flags and files, and invalid lines.

Each tool writes to its own topic. At the end, the keys, headers and values of both topics are compared.
"""

import pytest

from tests.compatibility.commands.cases import ALL_FIELDS, Case, each

TOPIC = "--topic read-{me}"
READER = "org.apache.kafka.tools.LineMessageReader"


def reader(title, properties, stdin, more="", **told):
    words = " ".join(f"--reader-property {one}" for one in properties.split())
    return Case(
        f"console-producer: {title}",
        "console-producer",
        f"--bootstrap-server {{broker}} {TOPIC} {words} {more}",
        stdin,
        **told,
    )


HEADERS = "parse.headers=true"
READ = [
    reader("one header", HEADERS, "a:1\tvalue\n"),
    reader("headers without values and with colons", HEADERS, "a:,b:1:2,c::\tv\n"),
    reader("an empty list of headers ends in an invalid pair", HEADERS, "\tv\n"),
    reader("commas after headers", HEADERS, "a:1,,b:2,,\tv\n"),
    reader(
        "custom separators",
        f"{HEADERS} headers.delimiter=| headers.separator=; headers.key.separator== parse.key=true key.separator=->",
        "a=1;b=2|key->value->more\n",
    ),
    reader("null for each part", f"{HEADERS} parse.key=true null.marker=-", "a:-,b:1\t-\tv\n-\tk\t-\n-\t-\t-\n"),
    reader("a null marker without keys", "null.marker=NIL", "NIL\nnil\n"),
    reader("a header with the name of the null marker", f"{HEADERS} null.marker=NIL", "NIL:1\tv\n"),
    reader("a pair without a separator", HEADERS, "a\tv\n"),
    reader("the same, ignored", f"{HEADERS} ignore.error=true", "a\tv\nno headers\n"),
    reader("missing headers", HEADERS, "a:1 v\n"),
    reader("a missing key on the third line", "parse.key=true", "a\t1\nb\t2\nc 3\nd\t4\n"),
    reader("boolean values in other cases", "parse.key=TRUE ignore.error=True", "a\t1\nb\n"),
    reader("an invalid boolean value", "parse.key=yes", "a\t1\n"),
    reader("unknown properties", "nope=1 parse.keys=true", "a\t1\n"),
    reader("a property twice", "parse.key=true key.separator=: key.separator==", "a=1\n"),
    reader("properties from a file", "", "k|v\n", "--reader-config {home}/reader.properties"),
    reader("flags override the file", "key.separator=;", "k;v|w\n", "--reader-config {home}/reader.properties"),
    reader("the class of the reader", "parse.key=true", "k\tv\n", f"--line-reader {READER}"),
    reader("an invalid reader", "", "v\n", "--line-reader nope.Nope"),
    reader("a missing file", "", "v\n", "--reader-config {home}/nothing"),
    *[
        reader(f"{one} as {other}", f"{HEADERS} parse.key=true {one}=x {other}=x", "v\n")
        for one, other in (
            ("headers.delimiter", "headers.separator"),
            ("headers.delimiter", "headers.key.separator"),
            ("headers.separator", "headers.key.separator"),
            ("null.marker", "key.separator"),
            ("null.marker", "headers.delimiter"),
        )
    ],
    reader("one record at a time", "", "1\n2\n3\n", "--sync"),
    reader("a record that is too large, one at a time", "", f"{'x' * 1_100_000}\nnever\n", "--sync"),
    reader(
        "a record that exceeds the memory, one at a time",
        "",
        f"{'x' * 40_000}\nnever\n",
        "--sync --max-memory-bytes 30000",
    ),
    reader(
        "every flag",
        "",
        "v\n",
        "--request-required-acks 1 --timeout 5 --batch-size 100 --message-send-max-retries 5 --retry-backoff-ms 10 --max-block-ms 20000 "
        "--request-timeout-ms 20000 --metadata-expiry-ms 60000 --max-memory-bytes 1000000 --socket-buffer-size 65536 "
        "--compression-codec lz4 --command-property client.id=me",
    ),
    Case(
        "console-producer: all records of the cases above",
        "console-consumer",
        f"--bootstrap-server {{broker}} {TOPIC} --from-beginning --timeout-ms 2000 {ALL_FIELDS}",
    ),
]


@pytest.fixture(scope="module")
def topics(commands):
    """Creates a topic for each tool, and the file with properties."""
    for me in ("kafka", "yeoul"):
        commands.create(f"read-{me}", 1)
    (commands.home / "reader.properties").write_text("parse.key=true\nkey.separator=|\n")


@each(READ)
def test_line_reader(commands, topics, case):
    commands.compare(case, among=READ)
