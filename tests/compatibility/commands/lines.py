"""Compares `console-producer` and `console-consumer`. Each tool reads the lines that it has written."""

from tests.compatibility.commands.cases import ALL_FIELDS, Case, each


def consumer(title, arguments, **more):
    return Case(f"console-consumer: {title}", "console-consumer", "--bootstrap-server {broker} " + arguments, **more)


def producer(title, arguments, stdin, **more):
    return Case(
        f"console-producer: {title}", "console-producer", "--bootstrap-server {broker} " + arguments, stdin, **more
    )


KEYS_AND_HEADERS = (
    "--topic lines-{me} --reader-property parse.key=true --reader-property key.separator=: "
    "--reader-property parse.headers=true --reader-property null.marker=NULL"
)

PRODUCER = [
    producer("lines", "--topic lines-{me}", "plain\n\ntwo\r\n\t tabs \t\n여울\nlast without an end"),
    producer("keys and headers", KEYS_AND_HEADERS, "h:1,i:2\tk:v\nNULL\tNULL:NULL\nh:NULL\t여울:\n"),
    producer("a line without a key", "--topic lines-{me} --reader-property parse.key=true", "a\tb\nno key\n"),
    producer(
        "the same, ignored",
        "--topic lines-{me} --reader-property parse.key=true --reader-property ignore.error=true",
        "c\n",
    ),
    producer("no topic", "", "", says=True),
]

# All records of the cases above, in one partition.
LINES = 6 + 3 + 1 + 1

CONSUMER = [
    consumer("all fields of a record", f"--topic lines-{{me}} --from-beginning --max-messages {LINES} {ALL_FIELDS}"),
    consumer(
        "from an offset of a partition, with other flags",
        "--topic lines-{me} --partition 0 --offset 6 --max-messages 2 --formatter-property print.key=true "
        "--formatter-property key.separator==> --formatter-property line.separator=| --formatter-property null.literal=NIL",
    ),
    consumer("no value", "--topic lines-{me} --from-beginning --max-messages 3 --formatter-property print.value=false"),
    consumer("a group starts", "--topic lines-{me} --from-beginning --group g-{me} --max-messages 4"),
    consumer("a group continues", f"--topic lines-{{me}} --group g-{{me}} --max-messages {LINES - 4}"),
    consumer(
        "a formatter that also logs",
        "--topic lines-{me} --from-beginning --max-messages 3 --formatter org.apache.kafka.tools.consumer.LoggingMessageFormatter",
    ),
    consumer(
        "a formatter without output",
        "--topic lines-{me} --from-beginning --max-messages 3 --formatter org.apache.kafka.tools.consumer.NoOpMessageFormatter",
    ),
    consumer("an offset without a partition", "--topic t --offset 2", says=True),
    consumer("a group and a partition", "--topic t --partition 0 --group g", says=True),
    consumer("a topic and a pattern", "--topic t --include t", says=True),
    consumer("an invalid offset", "--topic t --partition 0 --offset -3", says=True),
]


WRITTEN_AND_READ = [*PRODUCER, *CONSUMER]


@each(WRITTEN_AND_READ)
def test_lines(commands, line_topics, case):
    commands.compare(case, among=WRITTEN_AND_READ)
