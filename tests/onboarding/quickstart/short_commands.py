"""What people type under the name `yeoul`: words in the place of flags, mistyped names, and a producer during an outage."""

import json
import os
import signal
import subprocess

import pytest
from confluent_kafka import Producer

from tests.harness.broker import Broker, yeoul_binary
from tests.harness.checks import wait_until
from tests.harness.ports import reserve_port
from tests.onboarding.quickstart.first_minutes import SECONDS_MAX, WRONG_ADDRESS_SECONDS_MAX, run, yeoul

pytestmark = pytest.mark.yeoul_only

MISTAKES = [
    ("consume greeting", "Did you mean 'greetings'?"),
    ("topics create t --config retension.ms=1", "Did you mean retention.ms?"),
    ("configs --alter --topic greetings --add-config retention.ms=7d", "write retention.ms=604800000"),
    ("topics --describe --topic greeting", "Did you mean 'greetings'?"),
    ("configs greeting", "Did you mean 'greetings'?"),
    ("groups delete nobody", "Cannot delete group nobody"),
    ("groups delete nobody --execute", "Cannot delete group nobody"),
    ("groups reset-offsets reader --all-topics --to-earliest --execute", "Did you mean 'readers'?"),
    ("consumer-groups --describe --group reader", "Did you mean 'readers'?"),
    ("share-groups --describe --group nope", "not found"),
]


def printed(broker, line, code=0, **more):
    done = yeoul(*line.split(), "--bootstrap-server", broker.bootstrap, **more)
    assert done.returncode == code, f"{line}: {done}"
    return done.stdout


def as_script(broker, line):
    tool, *words = line.split()
    done = run(f"kafka-{tool}.sh", *words, "--bootstrap-server", broker.bootstrap, executable=yeoul_binary())
    assert done.returncode == 0, f"{line}: {done}"
    return done.stdout


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    properties = {"num.partitions": "1", "yeoul.registry.listener": f"127.0.0.1:{reserve_port()}"}
    with Broker(tmp_path_factory.mktemp("short"), properties=properties) as broker:
        yield broker


@pytest.fixture(scope="module")
def greetings(broker):
    """Creates, writes and reads a topic with the short forms. Returns what the group `readers` has read."""
    printed(broker, "topics create greetings --partitions 2")
    printed(broker, "produce greetings", input="hello\n")
    return printed(broker, "consume greetings --group readers --from-beginning --max-messages 1")


def test_words_in_the_place_of_flags(broker, greetings):
    """The short forms must create, write, read and list."""
    assert greetings == "hello\n"
    assert "greetings" in printed(broker, "topics").split()
    assert "greetings" in printed(broker, "topics list").split()
    assert "readers" in printed(broker, "groups").split()
    assert "readers" in printed(broker, "consumer-groups").split()


@pytest.mark.parametrize(("line", "hint"), MISTAKES, ids=[line for line, _ in MISTAKES])
def test_hints_for_mistyped_names_and_values(broker, greetings, line, hint):
    done = yeoul(*line.split(), "--bootstrap-server", broker.bootstrap)

    assert done.returncode == 1
    assert hint in done.stderr
    assert "org.apache" not in done.stderr
    assert not done.stdout


def test_kafkas_script_keeps_kafkas_words(broker, greetings):
    words = ("--describe", "--group", "reader", "--bootstrap-server", broker.bootstrap)

    done = run("kafka-consumer-groups.sh", *words, executable=yeoul_binary())

    assert done.returncode == 0
    assert "GroupIdNotFoundException" in done.stdout
    assert "mean" not in done.stdout


def test_the_last_records_and_the_end_of_a_topic(broker):
    """The last records must be records, also if markers and aborted records take the last offsets."""
    printed(broker, "topics create ends --partitions 3")
    assert printed(broker, "consume ends -e") == ""

    printed(broker, "produce ends --key k --partitioner 1", input="a\nb\n")
    producer = Producer({"bootstrap.servers": broker.bootstrap, "transactional.id": "ends"})
    producer.init_transactions(SECONDS_MAX)
    for value, end in (("c", producer.commit_transaction), ("d", producer.abort_transaction)):
        producer.begin_transaction()
        producer.produce("ends", value, partition=0)
        producer.flush(SECONDS_MAX)
        end(SECONDS_MAX)
    for flags, expected in (
        ("-e", "abc"),
        ("--last 1 --max-messages 1 --isolation-level read_uncommitted", "d"),
        ("--last 2 -e", "bc"),
        ("--partition 1 --offset -1 -e --formatter-property print.key=true", "bk"),
        ("--since 1h -e", "abc"),
        ("--since 0s -e", ""),
        ("--key k -e", "ab"),
        ("--key k --since 1h --max-messages 2", "ab"),
    ):
        assert sorted(printed(broker, f"consume ends {flags}").split()) == list(expected)
    assert printed(broker, "consume ends --key other -e", 3) == ""
    assert printed(broker, "consume ends -e --command-property isolation.levl=read_committed", 2) == ""
    assert as_script(broker, "console-consumer --topic ends --partition 0 --offset 0 --max-messages 2") == "c\nd\n"


def test_profiles_select_the_cluster(broker):
    """A profile and a settings file must select the cluster, but not for Kafka's scripts."""
    environment = {"YEOUL_CONFIG_DIR": str(broker.home / "config")}
    file = broker.home / "config/profiles/own.properties"
    printed(broker, "profile add own --use", environment=environment)
    assert file.stat().st_mode & 0o777 == 0o600
    assert json.loads(yeoul("profile", "list", "--output", "json", environment=environment).stdout) == [
        {
            "profile": "own",
            "current": True,
            "bootstrapServers": broker.bootstrap,
            "protocol": "PLAINTEXT",
            "problem": None,
        }
    ]
    assert yeoul("topics", "create", "victim", environment=environment).returncode == 0
    assert run("kafka-topics.sh", "--list", executable=yeoul_binary(), environment=environment).returncode == 1

    done = yeoul("topics", "delete", "victim", "--execute", "--command-config", file)
    assert done.returncode == 0, f"the deletion: {done}"
    assert f"Cluster: {broker.bootstrap}" in done.stderr, f"the deletion: {done}"


def test_a_profile_does_not_act_as_the_application_whose_file_it_copies(broker, greetings, tmp_path):
    environment = {"YEOUL_CONFIG_DIR": str(tmp_path / "config")}
    original = tmp_path / "app.properties"
    original.write_text(f"bootstrap.servers={broker.bootstrap}\ngroup.id=billing\ntransactional.id=billing\n")
    profile = tmp_path / "config/profiles/app.properties"

    added = yeoul("profile", "add", "app", "--command-config", original, environment=environment)
    assert "omits: group.id, transactional.id" in added.stderr
    assert "billing" not in profile.read_text()

    # An earlier version has copied all settings.
    profile.write_text(original.read_text())
    for flags in ("--profile app", f"--command-config {profile}"):
        assert printed(broker, f"consume greetings --last 1 -e {flags}", environment=environment) == greetings
    printed(broker, f"consume greetings --last 1 -e --command-config {original}", 2, environment=environment)


def test_users_and_schemas(broker):
    """Each command must have its effect, and a preview must have none."""

    def result(line, code=0, **more):
        return json.loads(printed(broker, f"{line} --output json", code, **more))

    assert result("users add shop")["password"], "the command printed no password"

    printed(broker, "users add shop", 1)
    assert result("users password shop --password-file -", input="secret\n") == {"user": "shop", "password": None}
    assert result("users delete shop") == {"user": "shop", "executed": False, "removedAcls": [], "addedAcls": []}
    assert result("users list") == [{"user": "shop", "mechanisms": ["SCRAM-SHA-256", "SCRAM-SHA-512"]}]

    result("users delete shop --execute")
    assert result("users") == []

    number = result("schemas register counts int")["id"]
    assert result("schemas check counts string", 3)["isCompatible"] == False

    printed(broker, "schemas check mistyped string", 1)
    assert result("schemas compatibility counts none")["level"] == "NONE"
    assert result("schemas check counts string")["isCompatible"] == True
    assert result("schemas delete counts")["versions"] == [1]
    assert result("schemas show counts-value")["id"] == number

    result("schemas delete counts --execute")
    assert result("schemas list") == []


def test_literal_names_in_short_forms(broker):
    """A period is a wildcard only with --regex, or in a list with Kafka's flags."""
    for name in ("eu.sales", "eu-sales"):
        printed(broker, f"topics create {name}")
    assert printed(broker, "topics --list --topic eu.sales").split() == ["eu-sales", "eu.sales"]

    printed(broker, "topics alter eu.sales --partitions 2 --execute")
    assert [it["partitionCount"] for it in json.loads(printed(broker, "topics eu-sales --output json"))] == [1]

    printed(broker, "topics delete eu.*", 2)
    assert printed(broker, "topics delete eu.sales --execute") == "Deleted topic eu.sales.\n"
    assert printed(broker, "topics delete --regex eu.* --execute") == "Deleted topic eu-sales.\n"


def test_kafkas_script_changes_only_the_topic_that_it_names(broker):
    for name in ("us.sales", "us-sales"):
        printed(broker, f"topics create {name}")

    as_script(broker, "topics --alter --topic us.sales --partitions 2")
    for _ in range(2):
        as_script(broker, "topics --delete --topic us.sales --if-exists")

    left = json.loads(printed(broker, "topics describe --regex us.* --output json"))
    assert [(it["topic"], it["partitionCount"]) for it in left] == [("us-sales", 1)]


def test_the_reset_of_an_application_keeps_the_topics_of_its_neighbor(broker, greetings):
    for name in ("shop-counts-changelog", "shop-audit-totals-changelog"):
        printed(broker, f"topics create {name}")
    printed(broker, "groups reset-offsets shop-audit --topic greetings --to-earliest --execute")
    reset = "streams-application-reset --application-id shop"

    assert "topics [shop-counts-changelog]" in as_script(broker, reset)
    assert printed(broker, "topics list --regex shop-.*").split() == ["shop-audit-totals-changelog"]

    as_script(broker, f"{reset} --internal-topics shop-audit-totals-changelog")
    assert printed(broker, "topics list --regex shop-.*").split() == []


def test_a_creation_names_the_differences_of_an_existing_topic(broker):
    def warning(flags):
        done = yeoul(
            "topics", "create", "twin", "--if-not-exists", *flags.split(), "--bootstrap-server", broker.bootstrap
        )
        assert done.returncode == 0
        return done.stderr

    same = "--partitions 1 --replication-factor 1 --config preallocate=FALSE"
    assert warning(same) == warning(same) == ""

    said = warning("--partitions 2 --config cleanup.policy=compact")
    assert "partition count 1 instead of 2; cleanup.policy=delete instead of compact" in said


def test_the_end_of_puts_or_lookups_waits_for_execute(broker):
    settings = "--config cleanup.policy=compact --config yeoul.get.enable=true --config yeoul.put.enable=true"
    printed(broker, f"topics create till {settings}")
    end = "topics alter till --config yeoul.put.enable=false"

    assert "for good" in printed(broker, end)
    printed(broker, "configs --alter --topic till --add-config yeoul.put.enable=FALSE", 1)
    printed(broker, "topics alter till --delete-config yeoul.put.enable", 1)
    assert "yeoul.put.enable=true" in printed(broker, "configs till")

    assert "Completed" in printed(broker, f"{end} --execute")
    assert "Add --execute" in printed(broker, "topics alter till --delete-config yeoul.get.enable")
    assert "Completed" in as_script(broker, "configs --alter --topic till --delete-config yeoul.get.enable")


def test_a_pattern_spares_internal_topics(broker, greetings):
    printed(broker, "schemas register spared int")
    assert "__consumer_offsets" in printed(broker, "topics list --regex .*")

    preview = printed(broker, "topics delete --regex _.*|greetings")

    assert [line for line in preview.splitlines() if "delete topic" in line] == ["Would delete topic greetings."]
    for line in ("delete _schemas", "delete _schemas --execute", "--delete --topic __consumer_offsets"):
        printed(broker, f"topics {line}", 1)


def test_previews_of_topics(broker):
    """A config changes at once. A growth and a deletion wait for --execute, and a preview names an obstacle."""
    printed(broker, "topics create plans")
    printed(broker, "topics alter plans --config cleanup.policy=compact,delete")
    assert "cleanup.policy=compact,delete" in printed(broker, "configs plans")
    printed(broker, "topics alter plans --config retention.ms=1 --partitions 2", 2)

    assert "Add --execute" in printed(broker, "topics alter plans --partitions 2")
    assert printed(broker, "topics delete plans").startswith("Would delete topic plans.\n")
    assert printed(broker, "topics delete plans --dry-run") == "Would delete topic plans.\n"
    assert [it["partitionCount"] for it in json.loads(printed(broker, "topics plans --output json"))] == [1]

    printed(broker, "topics alter plans --config yeoul.deletion.protection=true")
    assert printed(broker, "topics delete plans", 1) == ""


def test_a_config_keeps_the_brackets_of_its_value(broker):
    printed(broker, "groups alter owned --config yeoul.group.owner=shop[eu],pay]")

    wait_until(
        lambda: "yeoul.group.owner=shop[eu],pay] " in printed(broker, "configs --describe --group owned"),
        SECONDS_MAX,
        "the group has the exact value",
    )


def test_previews_and_failures_of_groups(broker, greetings):
    """A short form fails for a group with members, where Kafka's flags exit with 0."""
    reset = "groups reset-offsets busy --topic greetings --to-earliest"
    printed(broker, f"{reset} --execute")
    command = [yeoul_binary(), "consume", "greetings", "--group", "busy", "--bootstrap-server", broker.bootstrap]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL) as member:
        try:
            wait_until(
                lambda: "Stable" in printed(broker, "groups describe busy --state"), SECONDS_MAX, "it has joined"
            )
            for line in ("groups delete busy", "groups delete busy --execute", f"{reset} --execute"):
                assert "Error" not in printed(broker, line, 1)
            for mode in ("", "--execute"):
                printed(broker, f"groups delete-offsets busy --topic greetings {mode}", 1)
            assert "GroupNotEmptyException" in printed(broker, "consumer-groups --delete --group busy")
        finally:
            member.terminate()

    for line in (reset, "groups delete-offsets busy --topic greetings", "groups delete busy"):
        assert "Add --execute" in printed(broker, line).splitlines()[-1]
    printed(broker, "consumer-groups --delete --group busy --dry-run", 1)
    assert "greetings" in printed(broker, "groups describe busy")
    assert printed(broker, "groups delete busy --execute") == "Deleted group busy.\n"


def test_the_deletion_of_offsets_that_do_not_exist(broker, greetings):
    """Neither a preview nor a result may name an offset that the group does not have."""
    printed(broker, "groups reset-offsets half --topic greetings:1 --to-earliest --execute")
    for line in (
        "groups delete-offsets half --topic greetings:0",
        "groups delete-offsets half --topic greetings:0 --execute",
        "share-groups delete-offsets nobody --topic greetings",
        "streams-groups delete-offsets nobody --input-topic greetings",
    ):
        assert printed(broker, line, 1) == ""

    deleted = printed(broker, "groups delete-offsets half --topic greetings --execute")
    assert deleted == "Deleted the offset of greetings:1.\n"


def test_a_group_of_another_type(broker, greetings):
    """The error must print a command that works. The tool for that type has the same habits."""
    printed(broker, "groups alter workers --config share.auto.offset.reset=earliest")
    printed(broker, "console-share-consumer greetings --group workers --max-messages 1")

    done = yeoul("groups", "describe", "workers", "--bootstrap-server", broker.bootstrap)

    assert done.returncode == 1
    _, *words = done.stderr.splitlines()[-1].split()
    assert words[0] == "share-groups"
    assert yeoul(*words).returncode == 0

    delete = ["share-groups", "delete", "workers", "--bootstrap-server", broker.bootstrap]
    assert yeoul(*delete).stdout.startswith("Would delete group workers.\n")
    assert yeoul(*delete, "--execute").stdout == "Deleted group workers.\n"
    assert yeoul(*delete, "--execute").returncode == 1


def test_properties_in_other_encodings(broker, greetings):
    """A tool must name the encoding in which it reads a properties file."""
    file = broker.home / "encoded"
    for encoding in ("utf-8", "cp949"):
        file.write_text("client.id=창고", encoding)
        done = yeoul("topics", "--command-config", file, "--bootstrap-server", broker.bootstrap)
        assert "ISO 8859-1" in done.stderr, f"{encoding}: {done}"


def test_a_producer_during_an_outage(broker):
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
            assert producer.wait(WRONG_ADDRESS_SECONDS_MAX) == 130
        finally:
            producer.kill()
            os.kill(broker.pid(), signal.SIGCONT)
    assert "not acknowledged" in errors.read_text(), f"it said {errors.read_text()}"


def test_the_api_versions_of_an_unreachable_broker(tmp_path):
    """A health check inside a container must pass, although the advertised port exists only on the host."""
    with Broker(
        tmp_path / "published", properties={"advertised.listeners": f"PLAINTEXT://127.0.0.1:{reserve_port()}"}
    ) as broker:
        assert ") -> ERROR: " in printed(broker, "broker-api-versions"), "the broker has no line with its error"
