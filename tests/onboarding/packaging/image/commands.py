"""The programs in the image, and the commands with which Compose files call them."""

import re

import pytest

pytestmark = pytest.mark.yeoul_only


def test_kafkas_scripts_and_sql_work(project):
    config = project.docker.images.get("yeoul").attrs["Config"]
    assert config["User"] == "1000:1000"
    assert list(config["ExposedPorts"]) == ["9092/tcp"]

    broker = project.start(command=["--override", "advertised.listeners=PLAINTEXT://broker:9092"]).healthy()
    broker.said("/data is on no named volume")
    broker.said("set YEOUL_CONSOLE_PASSWORD")
    script = (
        "cub kafka-ready -b broker:9092 1 120 && kafka-topics --bootstrap-server broker:9092 --create --topic events"
    )
    project.start("setup", command=["bash", "-c", script]).ends(0, "Created topic events.")
    for program in (
        "./opt/kafka/bin/kafka-topics.sh",
        "kafka-topics.sh",
        "/bin/kafka-topics",
        "/opt/bitnami/kafka/bin/kafka-topics.sh",
    ):
        assert broker.call(f"{program} --bootstrap-server localhost:9092 --list") == "events\n"
    assert broker.execute("cub", "kafka-ready", "2", "0", "-b", "broker:9092").returncode == 1

    broker.call("yeoul produce events", '{"n": 41}\n')
    assert broker.call("yeoul sql --output csv 'select n + 1 as n from events'").split() == ["n", "42"]

    broker.call("tee /tmp/shop.sql", "create materialized view seen as select n, count(*) as k from events group by n")
    script = "yeoul views run /tmp/shop.sql & until yeoul get seen 41; do kill -0 $! || exit; sleep 0.2; done; kill $!; wait $!"
    assert '{"n":41,"k":1}' in broker.execute("sh", "-c", script).stdout

    broker.call("yeoul lake --help")
    broker.stop()


@pytest.mark.nightly
def test_the_commands_that_the_demo_suggests_work(project):
    demo = project.start(command=["demo"]).healthy()
    demo.said("\n  yeoul ")
    commands = re.findall(r"^  (yeoul .*)", demo.log(), re.MULTILINE)
    assert [bool(demo.call(command)) for command in commands] == [True] * 4


@pytest.mark.nightly
def test_the_lake_writes_to_its_volume(project):
    broker = project.start(environment={"KAFKA_ADVERTISED_LISTENERS": "PLAINTEXT://broker:9092"}).healthy()
    broker.call("yeoul topics create events --config yeoul.table.enable=true")
    broker.call("yeoul produce events", '{"n": 1}\n')
    command = ["lake", "--bootstrap-server", "broker:9092", "--location", "/lake", "--commit-interval-ms", "1000"]
    volume = project.volume("lake")
    lake = project.start("lake", command=command, volumes=["lake:/lake"])
    lake.until(lambda: any(volume.rglob("*.parquet")), "the lake writes a file")
    lake.stop()


@pytest.mark.nightly
def test_debian_has_the_programs_of_usual_health_checks(project):
    broker = project.start().healthy()
    for line in (
        "nc -z localhost 9092",
        "bash -c '</dev/tcp/broker/9092'",
        "curl -f localhost:9095/health/ready",
        "test -s /etc/ssl/certs/ca-certificates.crt",
    ):
        broker.call(line)


@pytest.mark.nightly
def test_a_node_that_hangs_is_unhealthy(project):
    broker = project.start(healthcheck={"retries": 1}).healthy()
    broker.kill("STOP")
    broker.fails_its_health_check("does not answer")
    assert broker.state()["Health"]["Status"] == "unhealthy"

    broker.kill("CONT")
    broker.healthy()


@pytest.mark.nightly
def test_a_container_without_a_node_is_unhealthy(project):
    project.start(command=["sleep", "infinity"]).fails_its_health_check("no node runs")
