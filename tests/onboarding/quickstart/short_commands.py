"""What people type under the name `yeoul`: words in the place of flags, mistyped names, and a producer during an outage."""

import json
import os
import signal
import subprocess

from confluent_kafka import Producer

from tests.harness.broker import Broker, yeoul_binary
from tests.harness.checks import check, same, wait_until
from tests.harness.ports import reserve_port
from tests.onboarding.quickstart.first_minutes import SECONDS_MAX, WRONG_ADDRESS_SECONDS_MAX, run, yeoul

MISTAKES = [
    ("consume greeting", "Did you mean 'greetings'?"),
    ("topics create t --config retension.ms=1", "Did you mean retention.ms?"),
    ("configs --alter --topic greetings --add-config retention.ms=7d", "write retention.ms=604800000"),
    ("topics --describe --topic greeting", "Did you mean 'greetings'?"),
    ("consumer-groups --describe --group reader", "Did you mean 'readers'?"),
    ("share-groups --describe --group nope", "not found"),
]


def plain_words(broker):
    """The short forms must create, write, read and list."""

    def output(line, **more):
        done = yeoul(*line.split(), "--bootstrap-server", broker.bootstrap, **more)
        check(done.returncode == 0, f"{line}: {done}")
        return done.stdout

    output("topics create greetings --partitions 2")
    output("produce greetings", input="hello\n")
    same(output("consume greetings --group readers --from-beginning --max-messages 1"), "hello\n")
    for line, name in (
        ("topics", "greetings"),
        ("topics list", "greetings"),
        ("groups", "readers"),
        ("consumer-groups", "readers"),
    ):
        check(name in output(line).split(), f"{line} does not list {name}")


def mistakes(broker):
    """A mistake must get a hint and the exit code 1. Kafka's script must keep Kafka's words."""
    at = ("--bootstrap-server", broker.bootstrap)
    for line, hint in MISTAKES:
        done = yeoul(*line.split(), *at)
        check(
            done.returncode == 1 and hint in done.stderr and "org.apache" not in done.stderr and not done.stdout,
            f"{line}: {done}",
        )
    done = run("kafka-consumer-groups.sh", "--describe", "--group", "reader", *at, executable=yeoul_binary())
    check(
        done.returncode == 0 and "GroupIdNotFoundException" in done.stdout and "mean" not in done.stdout,
        f"the script: {done}",
    )


def printed(broker, line, code=0, **more):
    done = yeoul(*line.split(), "--bootstrap-server", broker.bootstrap, **more)
    check(done.returncode == code, f"{line}: {done}")
    return done.stdout


def last_records(broker):
    """The last records must be records, also if markers and aborted records take the last offsets."""
    printed(broker, "topics create ends --partitions 3")
    same(printed(broker, "consume ends -e"), "")
    printed(broker, "produce ends --key k --partitioner 1", input="a\nb\n")
    producer = Producer({"bootstrap.servers": broker.bootstrap, "transactional.id": "ends"})
    producer.init_transactions(SECONDS_MAX)
    for value, end in (("c", producer.commit_transaction), ("d", producer.abort_transaction)):
        producer.begin_transaction()
        producer.produce("ends", value, partition=0)
        producer.flush(SECONDS_MAX)
        end(SECONDS_MAX)
    for flags, expected in (
        ("-e", "abcd"),
        ("--last 1 --max-messages 1", "d"),
        ("--last 2 -e --isolation-level read_committed", "bc"),
        ("--partition 1 --offset -1 -e --formatter-property print.key=true", "bk"),
    ):
        same(sorted(printed(broker, f"consume ends {flags}").split()), list(expected))


def profiles(broker):
    """A profile and a settings file must select the cluster, but not for Kafka's scripts."""
    environment = {"YEOUL_CONFIG_DIR": str(broker.home / "config")}
    file = broker.home / "config/profiles/own.properties"
    printed(broker, "profile add own --use", environment=environment)
    same(file.stat().st_mode & 0o777, 0o600)
    same(
        json.loads(yeoul("profile", "list", "--output", "json", environment=environment).stdout),
        [
            {
                "profile": "own",
                "current": True,
                "bootstrapServers": broker.bootstrap,
                "protocol": "PLAINTEXT",
                "problem": None,
            }
        ],
    )
    same(yeoul("topics", "create", "victim", environment=environment).returncode, 0)
    same(run("kafka-topics.sh", "--list", executable=yeoul_binary(), environment=environment).returncode, 1)
    done = yeoul("topics", "delete", "victim", "--command-config", file)
    check(done.returncode == 0 and f"Cluster: {broker.bootstrap}" in done.stderr, f"the deletion: {done}")


def users_and_schemas(broker):
    """Each command must have its effect, and a preview must have none."""

    def result(line, code=0, **more):
        return json.loads(printed(broker, f"{line} --output json", code, **more))

    check(result("users add shop")["password"], "the command printed no password")
    printed(broker, "users add shop", 1)
    same(result("users password shop --password-file -", input="secret\n"), {"user": "shop", "password": None})
    same(result("users delete shop"), {"user": "shop", "executed": False})
    same(result("users list"), [{"user": "shop", "mechanisms": ["SCRAM-SHA-256", "SCRAM-SHA-512"]}])
    result("users delete shop --execute")
    same(result("users"), [])
    number = result("schemas register counts int")["id"]
    same(result("schemas check counts string", 1)["isCompatible"], False)
    printed(broker, "schemas check mistyped string", 1)
    same(result("schemas compatibility counts none")["level"], "NONE")
    same(result("schemas check counts string")["isCompatible"], True)
    same(result("schemas delete counts")["versions"], [1])
    same(result("schemas show counts-value")["id"], number)
    result("schemas delete counts --execute")
    same(result("schemas list"), [])


def literal_names(broker):
    """A period is a wildcard only with --regex, or with Kafka's flags."""
    for name in ("eu.sales", "eu-sales"):
        printed(broker, f"topics create {name}")
    same(printed(broker, "topics --list --topic eu.sales").split(), ["eu-sales", "eu.sales"])
    printed(broker, "topics alter eu.sales --partitions 2")
    same([it["partitionCount"] for it in json.loads(printed(broker, "topics eu-sales --output json"))], [1])
    printed(broker, "topics delete eu.*", 1)
    same(printed(broker, "topics delete eu.sales"), "Deleted topic eu.sales.\n")
    same(printed(broker, "topics delete --regex eu.*"), "Deleted topic eu-sales.\n")


def encodings(broker):
    """A tool must read the files of Windows, and name an encoding that it misreads."""
    file = broker.home / "encoded"
    for encoding in ("utf-8", "cp949"):
        file.write_text("client.id=창고", encoding)
        done = yeoul("topics", "--command-config", file, "--bootstrap-server", broker.bootstrap)
        check("ISO 8859-1" in done.stderr, f"{encoding}: {done}")
    for encoding in ("utf-8-sig", "utf-16"):
        file.write_text(
            json.dumps({"version": 1, "partitions": [{"topic": "greetings", "partition": 0, "offset": 0}]}), encoding
        )
        printed(broker, f"delete-records --offset-json-file {file}")


def outage(broker):
    """A producer must say that it waits, and end at the first signal."""
    at, errors = ("--bootstrap-server", broker.bootstrap), broker.log.with_name("producer.log")
    command = [yeoul_binary(), "produce", "outage", "--timeout", "0", *at]
    with errors.open("w") as file, subprocess.Popen(command, stdin=subprocess.PIPE, stderr=file, bufsize=0) as producer:
        try:
            producer.stdin.write(b"one\n")
            wait_until(
                lambda: "outage:0:1" in yeoul("get-offsets", "--topic", "outage", *at).stdout,
                SECONDS_MAX,
                "the record is stored",
            )
            os.kill(broker.pid(), signal.SIGSTOP)
            os.waitid(os.P_PID, broker.pid(), os.WSTOPPED | os.WNOWAIT)
            producer.stdin.write(b"two\n")
            wait_until(
                lambda: "Waiting for the cluster" in errors.read_text(), SECONDS_MAX, "the producer says that it waits"
            )
            producer.send_signal(signal.SIGINT)
            same(producer.wait(WRONG_ADDRESS_SECONDS_MAX), 130)
        finally:
            producer.kill()
            os.kill(broker.pid(), signal.SIGCONT)
    check("not acknowledged" in errors.read_text(), f"it said {errors.read_text()}")


def unreachable_broker(home):
    """A health check inside a container must pass, although the advertised port exists only on the host."""
    with Broker(
        home / "published", properties={"advertised.listeners": f"PLAINTEXT://127.0.0.1:{reserve_port()}"}
    ) as broker:
        check(") -> ERROR: " in printed(broker, "broker-api-versions"), "the broker has no line with its error")


def run_all(suite, home):
    """Runs the checks."""
    with Broker(
        home / "short", properties={"num.partitions": "1", "yeoul.registry.listener": f"127.0.0.1:{reserve_port()}"}
    ) as broker:
        suite.step("words in the place of flags", plain_words, broker)
        suite.step("hints for mistyped names and values", mistakes, broker)
        suite.step("the last records, and the end of a topic", last_records, broker)
        suite.step("profiles select the cluster", profiles, broker)
        suite.step("users and schemas", users_and_schemas, broker)
        suite.step("literal names in short forms", literal_names, broker)
        suite.step("files in other encodings", encodings, broker)
        suite.step("a producer during an outage", outage, broker)
    suite.step("the API versions of an unreachable broker", unreachable_broker, home)
