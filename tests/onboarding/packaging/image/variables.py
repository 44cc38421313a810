"""Settings that were written for the images of Apache Kafka, Confluent and Bitnami."""

import pytest

from tests.onboarding.packaging.image.clients import PORTS, advertised

pytestmark = pytest.mark.yeoul_only

KRAFT = {
    "NODE_ID": 1,
    "PROCESS_ROLES": "broker,controller",
    "CONTROLLER_LISTENER_NAMES": "CONTROLLER",
    "CONTROLLER_QUORUM_VOTERS": "1@broker:9093",
}
ZOOKEEPER = {"BROKER_ID": 1, "ZOOKEEPER_CONNECT": "zookeeper:2181"}
TWO_ADDRESSES = {
    "ADVERTISED_LISTENERS": "PLAINTEXT://broker:29092,HOST://localhost:9092",
    "LISTENER_SECURITY_PROTOCOL_MAP": "PLAINTEXT:PLAINTEXT,HOST:PLAINTEXT",
}


def named(settings, prefix="KAFKA_"):
    return {prefix + name: value for name, value in settings.items()}


@pytest.mark.nightly
def test_usual_variables_advertise_the_right_address(project):
    for variables, port, address in [
        (named({"ADVERTISED_LISTENERS": "PLAINTEXT://localhost:29092"}), 9092, "localhost:29092"),
        (
            named(KRAFT | {"LISTENERS": "PLAINTEXT://broker:29092,CONTROLLER://broker:9093", "JMX_PORT": 9101}),
            29092,
            "broker:29092",
        ),
        (
            named(
                KRAFT
                | {"LISTENERS": "PLAINTEXT://:9092,CONTROLLER://:9093", "ADVERTISED_LISTENERS": "PLAINTEXT://:9092"},
                "KAFKA_CFG_",
            ),
            9092,
            "broker:9092",
        ),
        (named(ZOOKEEPER | TWO_ADDRESSES), 29092, "broker:29092"),
    ]:
        container = project.start(environment=variables, ports=[*PORTS, "29092:29092"]).healthy()
        assert advertised(port) == [address]
        container.stop()


def test_brokers_that_expect_zookeeper_do_not_become_separate_clusters(project):
    project.start(environment=named(ZOOKEEPER | TWO_ADDRESSES | {"BROKER_ID": 2})).ends(1, "three-nodes.yaml")


@pytest.mark.nightly
def test_the_authorizer_for_zookeeper_still_denies_access(project):
    container = project.start(
        environment=named(ZOOKEEPER | {"AUTHORIZER_CLASS_NAME": "kafka.security.authorizer.AclAuthorizer"})
    ).healthy()
    done = container.execute("yeoul", "topics", "create", "events")
    assert done.returncode != 0, f"the command gave {done}"
    assert "authoriz" in (done.stdout + done.stderr).lower(), f"the command gave {done}"


@pytest.mark.nightly
def test_a_controller_and_a_broker_meet_without_a_cluster_id(project):
    shared = KRAFT | {"CONTROLLER_QUORUM_VOTERS": "1@controller:9093"}
    project.start(
        "controller", environment=named(shared | {"PROCESS_ROLES": "controller", "LISTENERS": "CONTROLLER://:9093"})
    ).healthy()
    own = {"NODE_ID": 2, "PROCESS_ROLES": "broker", "ADVERTISED_LISTENERS": "PLAINTEXT://broker:19092"}
    project.start(environment=named(shared | own), ports=["19092:19092"]).healthy().said("set CLUSTER_ID")
    assert advertised(19092) == ["broker:19092"]


@pytest.mark.nightly
def test_a_mounted_file_with_logins_and_without_http_is_healthy(project):
    (project.volume("config") / "server.properties").write_text("""
        listeners=SASL_PLAINTEXT://:9092,CONTROLLER://localhost:9093
        advertised.listeners=SASL_PLAINTEXT://file:9092
        inter.broker.listener.name=SASL_PLAINTEXT
        sasl.enabled.mechanisms=PLAIN
        sasl.mechanism.inter.broker.protocol=PLAIN
        listener.name.sasl_plaintext.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username=a password=b user_a=b;
        yeoul.http.listener=""")
    container = project.start(
        volumes=["config:/mnt/shared/config"],
        environment={"KAFKA_ADVERTISED_LISTENERS": "SASL_PLAINTEXT://variable:9092"},
    )
    container.healthy().said("security.protocol=SASL_PLAINTEXT can connect to variable:9092")


@pytest.mark.nightly
def test_an_unreadable_file_does_not_start_a_broker_without_its_logins(project):
    (project.volume("config") / "server.properties").touch()  # Docker resets the mode of an empty volume
    project.volume("config").chmod(0)
    project.start(volumes=["config:/mnt/shared/config"]).ends(1, "/mnt/shared/config/server.properties")


@pytest.mark.nightly
def test_a_node_is_unhealthy_until_its_cluster_starts(project):
    shared = KRAFT | {
        "LISTENERS": "PLAINTEXT://:9092,CONTROLLER://:9093",
        "CONTROLLER_QUORUM_VOTERS": "1@n1:9093,2@n2:9093,3@n3:9093",
    }
    nodes = (project.start(f"n{number}", environment=named(shared | {"NODE_ID": number})) for number in (1, 2, 3))
    first = next(nodes)
    first.said("wait")
    first.fails_its_health_check("waits for other nodes")
    for node in [first, *nodes]:
        node.healthy()
    first.call("cub kafka-ready -b n2:9092 3 120")
