"""Each kind of file that a command reads, as editors, shells and spreadsheets save it."""

import json
import re
import subprocess
from dataclasses import dataclass

import pytest

from tests.harness.broker import Broker, yeoul_binary
from tests.harness.commands import yeoul
from tests.harness.ports import reserve_port
from tests.harness.puts import PUTS
from tests.harness.registries import record
from tests.harness.sql_shell import Shell
from tests.onboarding.quickstart.first_minutes import run

pytestmark = pytest.mark.yeoul_only

MARK = "\ufeff"
WAYS = {
    "CRLF": lambda text: text.replace("\n", "\r\n").encode(),
    "CR": lambda text: text.replace("\n", "\r").encode(),
    "a mark": lambda text: (MARK + text).encode(),
    "UTF-16LE": lambda text: (MARK + text).replace("\n", "\r\n").encode("utf-16-le"),
    "UTF-16BE": lambda text: (MARK + text).encode("utf-16-be"),
    "empty rows": lambda text: ("\n" + text.replace("\n", "\n\n")).encode(),
}
SCHEMA = record("Order", item="string")
PARTITION = {"topic": "orders", "partition": 0}


def indented(**fields):
    return json.dumps(fields, indent=2, ensure_ascii=False) + "\n"


@dataclass(frozen=True)
class Kind:
    """A command that reads `text` as FILE, or else from standard input, and prints `shows` or lets `then` print it."""

    line: str
    text: str
    shows: str
    then: str = ""
    separator: str = ""


KINDS = {
    "offsets of a group": Kind(
        "groups reset-offsets 정산 --from-file FILE --export",
        "정산,orders,0,2\n정산,orders,1,1\n",
        "1,1",
        separator=",",
    ),
    "offsets to erase": Kind(
        "erase orders --offsets FILE", "_partition,_offset,note\n0,1,가\n1,0,\n", "2 records", separator=","
    ),
    "prices": Kind("plan --write 1MiB --prices FILE", "PRICES", "us-east-1", separator="\t"),
    "offsets to delete": Kind(
        "delete-records --offset-json-file FILE", indented(partitions=[PARTITION | {"offset": 0}]), "orders-0"
    ),
    "an election": Kind(
        "leader-election --election-type preferred --path-to-json-file FILE", indented(partitions=[PARTITION]), "orders"
    ),
    "a reassignment": Kind(
        "reassign-partitions --verify --preserve-throttles --reassignment-json-file FILE",
        indented(partitions=[PARTITION | {"replicas": [1]}]),
        "orders-0 is completed",
    ),
    "topics to move": Kind(
        "reassign-partitions --generate --broker-list 1 --topics-to-move-json-file FILE",
        indented(topics=[{"topic": "orders"}]),
        "orders",
    ),
    "a put": Kind("put stock --file FILE", indented(writes=[{"key": "펜", "add": 0}]), "펜\t0"),
    "an Avro schema": Kind("schemas register avro FILE --output json", indented(**SCHEMA, doc="주문"), '"id"'),
    "a Protobuf schema": Kind(
        "schemas register proto FILE --output json",
        '// 주문\nsyntax = "proto3";\nmessage Order { string item = 1; }\n',
        '"id"',
    ),
    "a query": Kind("sql --output csv", "-- 설명\nselect '여울' as a\n", "a\n여울\n"),
    "lines": Kind("produce lines", "가\n나\n", "가\n나\n", then="consume lines --last 2 -e"),
    "lines with a key": Kind("produce keyed --key k", '{"가": 1}\n', '{"가": 1}\n', then="consume keyed --last 1 -e"),
    "lines with a schema": Kind(
        f"produce typed --value-schema {json.dumps(SCHEMA, separators=(',', ':'))}",
        '{"item": "가"}\n{"item": "나"}\n',
        '{"item":"가"}\n{"item":"나"}\n',
        then="consume typed --last 2 -e",
    ),
    "a password": Kind("users password mina --password-file FILE", "비밀-pass-word\n", "mina"),
}
PROPERTIES = Kind(
    "configs --alter --topic orders --add-config-file FILE",
    "# a comment\nretention.ms=777777777\n",
    "retention.ms=777777777",
    then="configs orders",
)


@pytest.fixture(scope="module")
def shell(tmp_path_factory):
    properties = {"num.partitions": "1", "yeoul.registry.listener": f"127.0.0.1:{reserve_port()}"}
    with Broker(tmp_path_factory.mktemp("saved"), properties=properties) as broker:
        shell = Shell(broker)
        shell.fill("orders", [{"value": "v", "partition": number % 2} for number in range(6)], partitions=2)
        shell.create("stock", **PUTS)
        succeed(shell, "users add mina")
        yield shell


def call(shell, line, content=b""):
    """Returns the exit code, the output and all messages."""
    (shell.home / "saved").write_bytes(content)
    words = [*line.replace("FILE", "saved").split(), "--bootstrap-server", shell.broker.bootstrap]
    if words[0] == "plan":
        words = words[:-2]
    with (shell.home / "saved").open("rb") as file:
        done = run(yeoul_binary(), *words, environment=shell.environment, cwd=shell.home, stdin=file)
    return done.returncode, done.stdout, done.stdout + done.stderr


def succeed(shell, line, content=b""):
    code, printed, said = call(shell, line, content)
    assert code == 0, f"{line}: {said}"
    return printed


def result(shell, kind, content, flags=""):
    printed = succeed(shell, f"{kind.line} {flags}", content)
    return succeed(shell, kind.then) if kind.then else printed


def text_of(kind):
    return yeoul("plan", "--print-prices").stdout + "# 가격\n" if kind.text == "PRICES" else kind.text


@pytest.mark.parametrize("kind", [*KINDS.values(), PROPERTIES], ids=[*KINDS, "properties"])
def test_a_file_gives_the_same_result_however_it_is_saved(shell, kind):
    text = text_of(kind)
    expected = result(shell, kind, text.encode())
    assert kind.shows in expected

    for way, save in WAYS.items():
        assert result(shell, kind, save(text)) == expected, way

    if kind is not PROPERTIES and not text.isascii():
        assert result(shell, kind, text.encode("cp949"), "--encoding cp949") == expected

    if kind.separator:
        empty_row = kind.separator * 3 + "\n"
        assert result(shell, kind, (empty_row + text + empty_row).encode()) == expected
        for cause, changed in (("semicolons", text.replace(kind.separator, ";")), ("title row", "March\n" + text)):
            code, _, said = call(shell, kind.line, changed.encode())
            assert code in (1, 2), said
            assert cause in said.lower()


@pytest.mark.parametrize("kind", KINDS.values(), ids=KINDS)
def test_an_invalid_byte_is_reported_with_its_line_and_the_flag(shell, kind):
    code, _, said = call(shell, kind.line, b"\r\n\r\xb0\xa1\n")

    assert code in (1, 2), said
    assert re.search("line 3 .*--encoding", said)


def test_binary_and_kafkas_script_keep_each_line_and_its_bytes(shell):
    content = b"\xef\xbb\xbf{\n\n\xb0\xa1\n"
    succeed(shell, "produce raw --encoding binary", content)
    with (shell.home / "saved").open("rb") as file:
        flags = ("--topic", "raw", "--bootstrap-server", shell.broker.bootstrap)
        assert run("kafka-console-producer.sh", *flags, executable=yeoul_binary(), stdin=file).returncode == 0

    assert succeed(shell, "consume raw -e --value-format hex").splitlines() == ["efbbbf7b", "", "b0a1"] * 2


BY_COMMA = "--reader-property parse.key=true --reader-property key.separator=,"


@pytest.mark.parametrize(
    ("flags", "content", "says", "written"),
    [
        ("--key k", indented(limit=5), "line number 1 .*jq -c", 0),
        ("", json.dumps([1, 2], indent=2), "line number 1 .*jq -c", 0),
        ("--key k", "\n", "each line is empty", 0),
        ("--value-schema long", "1\n\n2\nx\n3\n", "line number 4.*\n.* 2 records were written, up to line 3", 2),
        ("", "a\nb\n" + "x" * (33 << 20), "Line 3 is longer.*\n.* 2 records were written", 2),
        (BY_COMMA, 'a,1\n,\n,,\n"pen, blue",4\n', "Line number 4 .*CSV.*\n1 record was written, from line 1", 1),
        (BY_COMMA, 'pen,"{""units"": 4}"\n', "Line number 1 .*CSV", 0),
        ("", "PK\x03\x04\x14\0", "workbook", 0),
    ],
    ids=["indented", "array", "empty", "invalid", "endless", "quoted-key", "quoted-json", "workbook"],
)
def test_a_bad_line_is_not_written_and_the_error_counts_the_records(request, shell, flags, content, says, written):
    topic = request.node.callspec.id
    shell.create(topic)

    code, _, said = call(shell, f"produce {topic} {flags}", content.encode())

    assert code == 1, said
    assert re.search(says, said)
    assert succeed(shell, f"get-offsets --topic {topic}") == f"{topic}:0:{written}\n"


def test_the_last_row_of_a_partition_counts(shell):
    printed = succeed(shell, "groups reset-offsets twice --from-file FILE --export", b"orders,0,1\norders,0,2\n")

    assert printed.split() == ["orders,0,2"]


@pytest.mark.parametrize(
    ("line", "code", "says"),
    [
        ("reassign-partitions --verify --reassignment-json-file FILE", 1, "line 3 .*saved"),
        ("put stock --file FILE", 2, "saved"),
        ("groups seek billing", 2, "`seek`.*reset-offsets"),
        ("topics remove orders", 2, "`remove`.*delete"),
        ("groups reset-offsets billing --topic ordres --to-earliest", 1, "'ordres'.*Did you mean 'orders'"),
    ],
)
def test_an_error_names_its_word_file_and_line(shell, line, code, says):
    found, _, said = call(shell, line, b'{"partitions": [\n{},\n]}\n')

    assert found == code, said
    assert re.search(says, said)


# An input, its command and its limit in MiB. Standard input is endless, and FILE has one byte too many.
TOO_LARGE = {
    "client settings": ("topics list --command-config /dev/zero", 16),
    "a referenced secret": ("topics list --command-config reference", 16),
    "settings of a topic": (PROPERTIES.line, 16),
    "settings of a broker": ("server /dev/zero", 16),
    "a password": ("users password mina --password-file -", 16),
    "a schema": ("schemas register avro -", 16),
    "a query": ("sql", 16),
    "views": ("views check FILE", 16),
    "prices": ("plan --write 1MiB --prices -", 1),
    "an endless import": ("put stock --id large --import -", 256),
    "an import": ("put stock --id large --import FILE", 256),
    "offsets of a group": (KINDS["offsets of a group"].line, 256),
    "offsets to delete": (KINDS["offsets to delete"].line, 256),
    "an election": (KINDS["an election"].line, 256),
    "a reassignment": (KINDS["a reassignment"].line, 256),
    "topics to move": (KINDS["topics to move"].line, 256),
    "payloads": ("producer-perf-test --topic orders --num-records 1 --throughput -1 --payload-file FILE", 256),
    "offsets to erase": (KINDS["offsets to erase"].line, 1024),
    "a segment": ("dump-log --files FILE", 2048),
    "an answer": ("acls --remove --topic orders", None),
}


@pytest.mark.parametrize(("line", "limit_mib"), TOO_LARGE.values(), ids=TOO_LARGE)
def test_an_input_beyond_its_limit_is_refused_in_little_memory_and_time(shell, tmp_path, line, limit_mib):
    with (tmp_path / "0.log").open("wb") as sparse:
        sparse.truncate(((limit_mib or 0) << 20) + 1)
    (tmp_path / "reference").write_text(
        "config.providers=file\n"
        "config.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider\n"
        "client.id=${file:/dev/zero:id}\n"
    )
    words = line.replace("FILE", "0.log").split()
    if words[0] not in ("server", "plan", "dump-log"):
        words += ["--bootstrap-server", shell.broker.bootstrap]

    # A buffer that doubles can reserve several times the bytes that it has read.
    memory_mib = 2048 if "--import -" in line else 256
    capped = ["timeout", "20", "prlimit", f"--data={memory_mib << 20}", "--core=0", yeoul_binary(), *words]
    environment = shell.environment | {"PATH": shell.environment["PATH"] + ":/usr/bin:/bin"}
    with subprocess.Popen(["yes", "x" * 2000], stdout=subprocess.PIPE) as endless:
        done = run(*capped, environment=environment, cwd=tmp_path, stdin=endless.stdout)

    said = done.stdout + done.stderr
    assert done.returncode in (1, 2), said
    assert (f"larger than the limit of {limit_mib} MiB" if limit_mib else "has no answer") in said
