"""What a newcomer meets in the first minutes: files of a secured broker, wrong addresses, Kafka's scripts, transactions, and JSON logs."""

import json
import os
import re
import signal
import socket
import subprocess
import time
from contextlib import suppress
from pathlib import Path

import pytest
from confluent_kafka import Consumer, KafkaError, KafkaException, Producer

from tests.harness.broker import START_SECONDS_MAX, STOP_SECONDS_MAX, Broker, lists_a_broker, yeoul_binary
from tests.harness.checks import wait_until
from tests.harness.logs import spawn_logged
from tests.harness.ports import reserve_port, reserve_server_port
from tests.harness.processes import has_ended

pytestmark = pytest.mark.yeoul_only

SECONDS_MAX = 60
# A wrong address must be an error before a person gives up.
WRONG_ADDRESS_SECONDS_MAX = 10
# kafka-server-stop.sh must not stop the brokers of other tests.
NODE_ID = os.getpid() + 1_000_000
SECURED = {
    "listeners": "SASL_SSL://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}",
    "advertised.listeners": "SASL_SSL://127.0.0.1:{port}",
    "inter.broker.listener.name": "SASL_SSL",
    "listener.security.protocol.map": "SASL_SSL:SASL_SSL,CONTROLLER:PLAINTEXT",
    "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer",
    "create.topic.policy.class.name": "example.Policy",
    "ssl.engine.factory.class": "com.example.Engines",
}


def run(*words, environment=None, **more):
    """Runs a command and returns it with its output as text."""
    environment = {**os.environ, "NO_COLOR": "1", **(environment or {})}
    return subprocess.run(
        [str(word) for word in words], capture_output=True, text=True, timeout=SECONDS_MAX, env=environment, **more
    )


def yeoul(*words, **more):
    return run(yeoul_binary(), *words, **more)


def test_the_file_of_a_secured_broker(tmp_path):
    """A file with access rules must be rejected with all rules at once, and again until none is left."""
    broker = Broker(tmp_path / "secured")
    places = {"port": broker.port, "controller": broker.controller_port}
    broker.extra = {key: value.format(**places) for key, value in SECURED.items()}
    broker.format()
    done = yeoul("server", broker.write_properties())
    for key in ("authorizer.class.name", "create.topic.policy.class.name", "ssl.engine.factory.class"):
        assert done.returncode == 1, f"{key} is not in the error: {done.stderr}"
        assert f"`{key}` " in done.stderr, f"{key} is not in the error: {done.stderr}"
    # The two edits after which such a file used to start an open broker.
    broker.extra = {key: broker.extra[key] for key in ("create.topic.policy.class.name", "ssl.engine.factory.class")}
    done = yeoul("server", broker.write_properties())
    assert done.returncode == 1, f"it exited with {done.returncode}: {done.stderr}"
    assert "create.topic.policy.class.name" in done.stderr, f"it exited with {done.returncode}: {done.stderr}"


def test_a_broker_that_other_machines_can_reach(tmp_path):
    """A broker that other machines can reach must say once that it has no protection; one on the loopback must not."""
    broker = Broker(tmp_path / "open")
    with broker:
        assert "no encryption" not in broker.log.read_text(), "a broker on the loopback warns"

        broker.stop()
        broker.extra = {
            "listeners": f"PLAINTEXT://0.0.0.0:{broker.port},CONTROLLER://127.0.0.1:{broker.controller_port}"
        }
        broker.start()
        wait_until(lambda: "no encryption" in broker.log.read_text(), SECONDS_MAX, "the broker warns")
        lines = [line for line in broker.log.read_text().splitlines() if "no encryption, no authentication" in line]
        assert len(lines) == 1, f"it logged {lines}"
        assert f"PLAINTEXT://0.0.0.0:{broker.port}" in lines[0], f"it logged {lines}"


def test_groups_that_wait_for_more_brokers(tmp_path):
    """Groups that wait for more brokers: the log must name the setting at the start, and when a group waits."""
    broker = Broker(
        tmp_path / "groups", properties={"offsets.topic.replication.factor": "3", "default.replication.factor": "3"}
    )
    with broker:
        wait_until(
            lambda: "consumer groups will wait" in broker.log.read_text(),
            SECONDS_MAX,
            "the log says that groups will wait",
        )
        consume = [
            yeoul_binary(),
            "console-consumer",
            "--bootstrap-server",
            broker.bootstrap,
            "--topic",
            "t",
            "--group",
            "g",
        ]
        with spawn_logged(consume, tmp_path / "consumer.log") as consumer:
            try:
                wait_until(
                    lambda: "a consumer group waits" in broker.log.read_text(),
                    SECONDS_MAX,
                    "the log says why the group waits",
                )
            finally:
                consumer.kill()
        assert "offsets.topic.replication.factor=1" in broker.log.read_text(), "the log does not say which value to set"

        yeoul(
            "produce", "--bootstrap-server", broker.bootstrap, "--topic", "t", "--max-block-ms", "1000", input="one\n"
        )
        assert broker.log.read_text().count("default.replication.factor=1") == 1, f"it logged {broker.last_words()}"


def test_a_topic_with_more_replicas_than_brokers(tmp_path):
    """A topic that a single broker cannot replicate: producers must say why, soon, and end at the first signal."""
    with Broker(tmp_path / "replicas", properties={"default.replication.factor": "3"}) as broker:
        produce = ("--bootstrap-server", broker.bootstrap, "--topic", "new")
        # Kafka's tool waits for the topic.
        command = ["kafka-console-producer.sh", *produce]
        with subprocess.Popen(
            command, executable=yeoul_binary(), stdin=subprocess.PIPE, stderr=subprocess.DEVNULL
        ) as producer:
            producer.stdin.write(b"one\n")
            producer.stdin.flush()
            wait_until(
                lambda: "cannot create a topic" in broker.log.read_text(),
                SECONDS_MAX,
                "the producer waits for the topic",
            )
            begin = time.monotonic()
            producer.send_signal(signal.SIGINT)
            code, took = producer.wait(SECONDS_MAX), time.monotonic() - begin
        assert code == 130, f"it exited with {code} after {took:.0f} s"
        assert took < WRONG_ADDRESS_SECONDS_MAX, f"it exited with {code} after {took:.0f} s"

        begin = time.monotonic()
        done = yeoul("produce", *produce, input="one\n")
        took = time.monotonic() - begin
        assert done.returncode == 1, f"it exited with {done.returncode} after {took:.0f} s"
        assert took < WRONG_ADDRESS_SECONDS_MAX, f"it exited with {done.returncode} after {took:.0f} s"
        assert "default.replication.factor=1" in done.stderr, f"it said {done.stderr}"
        assert done.stderr.splitlines()[1:] == ["Nothing was written."], f"it said {done.stderr}"


def test_a_mistyped_topic(tmp_path):
    """A topic that the broker creates by chance must be named on standard error. Errors must be printed once."""
    with Broker(tmp_path / "mistyped") as broker:
        at = ("--bootstrap-server", broker.bootstrap)
        for words in (
            ("produce", "--topic", "greetigns"),
            ("console-consumer", "--topic", "greetnigs", "--timeout-ms", "3000"),
        ):
            first, second = (yeoul(*words, *at, input="one\n") for _ in range(2))
            assert f"topic `{words[2]}` did not exist" in first.stderr, f"{words} said {first}"
            assert not first.stdout, f"{words} said {first}"
            assert "did not exist" not in second.stderr, f"{words} said it again: {second.stderr}"
        done = yeoul("topics", "--describe", "--topic", "nope", *at)
        assert done.returncode == 1, f"it said {done}"
        assert not done.stdout, f"it said {done}"
        assert done.stderr.count("'nope' does not exist") == 1, f"it said {done}"

        broker.stop()
        broker.extra = {"auto.create.topics.enable": "false"}
        broker.start()
        done = yeoul("produce", "--topic", "other", *at, "--max-block-ms", "1000", input="one\n")
        assert done.returncode == 1, f"it said {done}"
        assert "yeoul topics create other --bootstrap-server BROKER" in done.stderr, f"it said {done}"


def test_consumers_with_a_disabled_group_protocol(tmp_path):
    """If the consumer protocol is disabled, its consumers must receive an error soon, and the broker must log the setting to change, once."""
    with Broker(tmp_path / "protocol", properties={"group.coordinator.rebalance.protocols": "classic"}) as broker:
        yeoul("produce", "--bootstrap-server", broker.bootstrap, "--topic", "t", input="one\n")
        settings = {"bootstrap.servers": broker.bootstrap, "group.id": "g", "group.protocol": "consumer"}
        consumer = Consumer(settings)
        consumer.subscribe(["t"])
        message = consumer.poll(WRONG_ADDRESS_SECONDS_MAX)
        assert message, f"librdkafka returned {message and message.error()}"
        assert message.error(), f"librdkafka returned {message and message.error()}"
        assert message.error().code() == KafkaError._FATAL, f"librdkafka returned {message and message.error()}"

        done = yeoul(
            "consume",
            "--bootstrap-server",
            broker.bootstrap,
            "--topic",
            "t",
            "--group",
            "g",
            "--command-property",
            "group.protocol=consumer",
        )
        assert "group.protocol=classic" in done.stderr, f"consume said {done.stderr}"
        assert broker.log.read_text().count("group.protocol=classic") == 1, f"it logged {broker.last_words()}"

        yeoul(
            "consume",
            "--bootstrap-server",
            broker.bootstrap,
            "--topic",
            "t",
            "--group",
            "g",
            "--from-beginning",
            "--max-messages",
            "1",
        )
        done = yeoul("consumer-groups", "--bootstrap-server", broker.bootstrap, "--describe", "--group", "g", "--state")
        assert "Empty" in done.stdout, f"consumer-groups said {done}"


def test_transactional_producers(tmp_path):
    """A single node with Kafka's default replication factor must name the setting that transactional producers wait for."""
    with Broker(tmp_path / "transactions", properties={"transaction.state.log.replication.factor": "3"}) as broker:
        producer = Producer({"bootstrap.servers": broker.bootstrap, "transactional.id": "a", "log_level": 0})

        def is_explained():
            with suppress(KafkaException):
                producer.init_transactions(0.5)
            return "transaction.state.log.replication.factor=1" in broker.log.read_text()

        wait_until(is_explained, SECONDS_MAX, "the log says which value to set")


def test_a_wrong_address():
    """One message, soon, with what to do. Consumers wait, but say so only once."""
    address = f"127.0.0.1:{reserve_port()}"
    for words in (("topics", "--list"), ("produce", "--topic", "t")):
        begin = time.monotonic()
        done = yeoul(*words, "--bootstrap-server", address, stdin=subprocess.DEVNULL)
        took, lines = time.monotonic() - begin, done.stderr.splitlines()
        assert done.returncode == 1, f"{words} exited with {done.returncode} after {took:.0f} s"
        assert took < WRONG_ADDRESS_SECONDS_MAX, f"{words} exited with {done.returncode} after {took:.0f} s"
        assert len(lines) == 1, f"{words} printed {lines}"
        assert address in lines[0], f"{words} printed {lines}"
        assert "yeoul server" in lines[0], f"{words} printed {lines}"
    done = yeoul("console-consumer", "--bootstrap-server", address, "--topic", "t", "--timeout-ms", "5000")
    assert done.stderr.count("cannot connect") == 1, f"the consumer printed {done.stderr}"

    done = yeoul("consume", "t", "--bootstrap-server", address, "--timeout-ms", "100")
    assert done.returncode == 1, f"the timeout hides the missing broker: {done}"


def test_clients_with_another_protocol(tmp_path):
    """Clients with TLS and browsers must be named in the log, once."""
    with Broker(tmp_path / "protocols") as broker:
        for first_bytes, advice in (
            (b"\x16\x03\x01\x02\x00\x01", "security.protocol=PLAINTEXT"),
            (b"GET / HTTP/1.1\r\n", "yeoul.http.listener"),
        ):
            for _ in range(3):
                with socket.create_connection(("127.0.0.1", broker.port), timeout=SECONDS_MAX) as connection:
                    connection.sendall(first_bytes)
                    with suppress(ConnectionError):
                        assert not connection.recv(1), "the broker responded"
            wait_until(
                lambda advice=advice: advice in broker.log.read_text(), SECONDS_MAX, f"the log contains {advice}"
            )
            lines = [line for line in broker.log.read_text().splitlines() if advice in line]
            assert len(lines) == 1, f"it logged {lines}"


def test_a_second_broker_on_the_same_port(tmp_path):
    """The second broker on a port must name the first one and a command that stops exactly that one."""
    with Broker(tmp_path / "first") as broker, Broker(tmp_path / "other") as other:
        done = yeoul("server", "--port", str(broker.port), "--data", tmp_path / "second")
        expected = f"Yeoul already runs on port {broker.port}, as process {broker.pid()}. "
        assert done.returncode == 1, f"it said {done.stderr}"
        assert expected in done.stderr, f"it said {done.stderr}"
        assert "--port" in done.stderr, f"it said {done.stderr}"

        advice = re.search(r"`.* (stop --port \d+)`", done.stderr)
        assert advice, f"it recommends no command: {done.stderr}"

        done = yeoul("stop")
        listed = all(f"process {each.pid()}, {each.bootstrap}, {each.home}" in done.stderr for each in (broker, other))
        assert done.returncode == 1, f"it said {done.stdout}{done.stderr}"
        assert listed, f"it said {done.stdout}{done.stderr}"
        assert "--all" in done.stderr, f"it said {done.stdout}{done.stderr}"

        done = yeoul(*advice[1].split())
        assert done.returncode == 0, f"it said {done.stdout}{done.stderr}"
        assert f"process {broker.pid()}, " in done.stdout, f"it said {done.stdout}{done.stderr}"
        assert not lists_a_broker(broker.port), "the broker still runs"
        assert lists_a_broker(other.port), "another broker was stopped"

        done = yeoul("stop", "--data", other.home / "data")
        assert done.returncode == 0, f"it said {done.stdout}{done.stderr}"
        assert f"process {other.pid()}, " in done.stdout, f"it said {done.stdout}{done.stderr}"


def test_explanations_of_common_mistakes(tmp_path):
    """Common mistakes must be explained: the controller's port, a second format, a closed directory, and a used port for HTTP."""
    with Broker(tmp_path / "mistakes") as broker:
        done = yeoul("topics", "--list", "--bootstrap-server", f"127.0.0.1:{broker.controller_port}")
        assert done.returncode == 1, f"topics said {done.stdout}{done.stderr}"
        assert "is a port for controllers" in done.stderr, f"topics said {done.stdout}{done.stderr}"

        path = broker.write_properties()
        done = yeoul("storage", "format", "-t", yeoul("storage", "random-uuid").stdout.strip(), "-c", path)
        assert done.returncode == 1, f"format said {done.stdout}{done.stderr}"
        assert f"Start the broker: yeoul server {path}" in done.stderr, f"format said {done.stdout}{done.stderr}"

        port = str(reserve_server_port())
        closed = tmp_path / "closed"
        closed.mkdir(mode=0o500)
        # Without these capabilities, root also needs permission.
        limited = ["setpriv", "--bounding-set=-dac_override,-dac_read_search"] if os.geteuid() == 0 else []
        done = run(*limited, yeoul_binary(), "server", "--port", port, "--data", closed)
        assert done.returncode == 1, f"it said {done.stderr}"
        assert f"{closed} belongs to user" in done.stderr, f"it said {done.stderr}"
        assert "--data" in done.stderr, f"it said {done.stderr}"

        done = yeoul(
            "server", "--port", port, "--data", tmp_path / "unused", "--override", "yeoul.http.listener=192.0.2.1:80"
        )
        assert done.returncode == 1, f"it said {done.stderr}"
        assert "yeoul.http.listener" in done.stderr, f"it said {done.stderr}"


def test_the_names_of_kafkas_scripts(tmp_path):
    """Every script of Kafka must exist. No link may be created if one of the names is taken."""
    place = tmp_path / "bin"
    done = yeoul("install-tools", place)
    assert done.returncode == 0, f"it said {done.stdout}{done.stderr}"
    assert len(list(place.glob("*.sh"))) == 44, f"it said {done.stdout}{done.stderr}"

    for name in ("kafka-jmx.sh", "connect-standalone.sh", "trogdor.sh"):
        done = run(place / name, "--list")
        assert done.returncode == 1, f"{name} said {done.stderr}"
        assert done.stderr.startswith(f"Yeoul does not support {name} yet: "), f"{name} said {done.stderr}"
    done = run(place / "kafka-topics.sh", "--list")
    assert done.returncode == 1, f"it said {done}"
    assert "--bootstrap-server must be specified" in done.stdout + done.stderr, f"it said {done}"

    taken = tmp_path / "taken"
    taken.mkdir()
    (taken / "kafka-topics.sh").write_text("a script of Apache Kafka")
    done = yeoul("install-tools", taken)
    assert done.returncode == 1, f"it created links: {done.stdout}{done.stderr}"
    assert len(list(taken.iterdir())) == 1, f"it created links: {done.stdout}{done.stderr}"

    (taken / "kafka-topics.sh").unlink()
    (taken / "kafka-topics.sh").symlink_to("/opt/kafka/bin/kafka-topics.sh")
    done = yeoul("install-tools", taken)
    assert done.returncode == 1, f"it replaced a link to Apache Kafka: {done.stdout}{done.stderr}"
    assert "kafka-topics.sh" in done.stderr, f"it replaced a link to Apache Kafka: {done.stdout}{done.stderr}"
    assert yeoul("install-tools", place).returncode == 0, "it does not replace its own links"


def test_kafka_server_start_sh_daemon_and_kafka_server_stop_sh(tmp_path, request):
    """kafka-server-start.sh -daemon returns when the broker is ready or has failed, and kafka-server-stop.sh stops the broker with this ID."""
    yeoul("install-tools", tmp_path / "bin")
    start, stop = tmp_path / "bin" / "kafka-server-start.sh", tmp_path / "bin" / "kafka-server-stop.sh"
    request.addfinalizer(lambda: run(stop, f"--node-id={NODE_ID}"))
    broker = Broker(tmp_path / "daemon")
    broker.extra = {
        "node.id": str(NODE_ID),
        "controller.quorum.voters": f"{NODE_ID}@127.0.0.1:{broker.controller_port}",
    }
    environment = {
        "LOG_DIR": str(tmp_path / "logs"),
        "KAFKA_OPTS": "-Dx=y",
        "JMX_PORT": "9999",
        "TMPDIR": str(tmp_path / "absent"),
    }
    broker.write_properties()
    done = run(start, "-daemon", "server.properties", cwd=broker.home, environment=environment)
    assert done.returncode == 1, f"it said {done.stdout}{done.stderr}"
    assert done.stderr.count("storage format") == 1, f"it said {done.stdout}{done.stderr}"

    (tmp_path / "logs" / "kafkaServer.out").unlink()
    broker.format()
    done = run(start, "-daemon", "server.properties", cwd=broker.home, environment=environment)
    found = re.search(r"process (\d+)", done.stdout)
    assert done.returncode == 0, f"it said {done.stdout}{done.stderr}"
    assert found, f"it said {done.stdout}{done.stderr}"
    assert lists_a_broker(broker.port), "it returned before the broker was ready"
    assert f":{broker.port}" in done.stdout, f"it printed no address: {done.stdout}"
    assert b"MALLOC_ARENA_MAX=" in Path(f"/proc/{found[1]}/environ").read_bytes(), (
        "the broker has not limited its arenas"
    )

    log = (tmp_path / "logs" / "kafkaServer.out").read_text()
    assert log.count("JMX_PORT, KAFKA_OPTS") == 1, f"the variables are not in the log once: {log}"

    done = run(stop, f"--node-id={NODE_ID + 1}")
    assert done.returncode == 1, f"it said {done.stdout}{done.stderr}"
    assert done.stdout == "No kafka server to stop\n", f"it said {done.stdout}{done.stderr}"

    done = run(stop, f"--node-id={NODE_ID}", cwd="/")
    assert done.returncode == 0, f"it said {done.stdout}{done.stderr}"
    wait_until(lambda: has_ended(int(found[1])), STOP_SECONDS_MAX, "the broker ended")


def test_every_line_is_json(tmp_path):
    """With --log-format json every line must be JSON: of a start, of an error at the start, and of invalid arguments."""
    port = str(reserve_server_port())
    words = [yeoul_binary(), "server", "--log-format", "json", "--data", str(tmp_path / "json"), "--port", port]
    log = tmp_path / "json.log"
    with spawn_logged(words, log) as server:
        try:
            wait_until(lambda: lists_a_broker(int(port)), START_SECONDS_MAX, "the broker responds")
        finally:
            server.terminate()
    started = [json.loads(line) for line in log.read_text().splitlines()]
    assert any(port in line.get("address", "") for line in started), f"no line has the address: {started}"
    for more in (
        ("server", "missing.properties"),
        ("server", "--no-such-flag"),
        ("topics", "--list", "--bootstrap-server", "nowhere"),
    ):
        done = yeoul(*more, "--log-format=json")
        # The tools print results, also those of Kafka's tools that name an error, on standard output.
        lines = [json.loads(line) for line in done.stderr.splitlines()]
        assert done.returncode, f"{more} printed {lines}"
        assert lines, f"{more} printed {lines}"
        assert lines[-1]["level"] == "ERROR", f"{more} printed {lines}"
