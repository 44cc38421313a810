"""The variables, commands and start scripts that the Kafka modules of Testcontainers send to Docker."""

from tests.harness.checks import check, same
from tests.onboarding.packaging.image.clients import advertised, read, write

RUNNING = "Transitioning from RECOVERY to RUNNING"
CONFLUENT = "/etc/confluent/docker"
BROKER = {
    "KAFKA_INTER_BROKER_LISTENER_NAME": "BROKER", "KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR": 1, "KAFKA_OFFSETS_TOPIC_NUM_PARTITIONS": 1,
    "KAFKA_LOG_FLUSH_INTERVAL_MESSAGES": 2**63 - 1, "KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS": 0,
}
KRAFT = BROKER | {
    "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "BROKER:PLAINTEXT,PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT", "KAFKA_NODE_ID": 1,
    "KAFKA_PROCESS_ROLES": "broker,controller", "KAFKA_CONTROLLER_LISTENER_NAMES": "CONTROLLER", "KAFKA_CONTROLLER_QUORUM_VOTERS": "1@localhost:9094",
    "KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR": 1, "KAFKA_TRANSACTION_STATE_LOG_MIN_ISR": 1,
}
ID = {"CLUSTER_ID": "4L6g3nShT-eMCtK--X86sw"}
# Only the module for Java has its clients on port 9092.
ON_9093 = {"KAFKA_BROKER_ID": 1, "KAFKA_LISTENERS": "PLAINTEXT://0.0.0.0:9093,BROKER://0.0.0.0:9092,CONTROLLER://0.0.0.0:9094"}
EXPORT = "export KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:30771,BROKER://"


def waiting(path, shell=""):
    return f"while [ ! -f {path} ]; do sleep 0.1; done; {shell}{path}"


def serves(container, path, mode, lines, phrase):
    check(not container.is_healthy(), "the container is healthy without a node")
    container.add_file(path, "\n".join(["#!/bin/bash", *lines]), mode)
    container.said(phrase)
    same(advertised(30771), ["localhost:30771"])
    write("a", "localhost:30771")
    same(read("localhost:30771"), ["a"])
    check(container.is_healthy(), "the container is unhealthy")


def java(project, folder):
    """Version 2.0.5."""
    path, listeners = "/tmp/testcontainers_start.sh", {"KAFKA_LISTENERS": "PLAINTEXT://0.0.0.0:9092,BROKER://0.0.0.0:9093,CONTROLLER://0.0.0.0:9094"}
    container = project.start(environment=KRAFT | ID | listeners, ports=["30771:9092"], command=["sh", "-c", waiting(path)])
    serves(container, path, 0o777, [f"{EXPORT}broker:9093", f"{folder}/run \n"], RUNNING)


def javas_kafka_container_starts(project):
    java(project, "/etc/kafka/docker")


def javas_confluent_kafka_container_starts(project):
    java(project, CONFLUENT)


def the_module_for_go_starts(project):
    """Version 0.40.0."""
    path, rest = "/usr/sbin/testcontainers_start.sh", {"KAFKA_REST_BOOTSTRAP_SERVERS": ON_9093["KAFKA_LISTENERS"]}
    container = project.start(environment=KRAFT | ON_9093 | rest, ports=["30771:9093"], entrypoint=["sh"], command=["-c", waiting(path, "bash ")])
    formatting = 'kafka-storage format --ignore-formatted -t "$(kafka-storage random-uuid)" -c /etc/kafka/kafka.properties'
    lines = [f"source {CONFLUENT}/bash-config", f"{EXPORT}broker:9092", f"sed -i '/KAFKA_ZOOKEEPER_CONNECT/d' {CONFLUENT}/configure",
             f"echo '{formatting}' >> {CONFLUENT}/configure", f"echo '' > {CONFLUENT}/ensure", f"{CONFLUENT}/configure", f"{CONFLUENT}/launch"]
    serves(container, path, 0o755, lines, RUNNING)
    check("denied" not in container.log(), container.log())


def the_module_for_python_starts_without_its_zookeeper(project):
    path = "/tc-start.sh"
    variables = BROKER | ON_9093 | {
        "KAFKA_LISTENERS": "PLAINTEXT://0.0.0.0:9093,BROKER://0.0.0.0:9092", "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "BROKER:PLAINTEXT,PLAINTEXT:PLAINTEXT"}
    container = project.start(environment=variables, ports=["30771:9093"], command=["sh", "-c", waiting(path, "sh ")])
    lines = ["echo 'clientPort=2181' > zookeeper.properties", "zookeeper-server-start zookeeper.properties &", "export KAFKA_ZOOKEEPER_CONNECT='localhost:2181'",
             f"{EXPORT}$(hostname -i):9092", f". {CONFLUENT}/bash-config", f"{CONFLUENT}/configure", f"{CONFLUENT}/launch"]
    serves(container, path, 0o644, lines, "[KafkaServer id=1] started")


def the_module_for_node_starts_in_kraft_mode(project):
    """Version 12.2.0."""
    path, own = "/tmp/testcontainers_start.sh", {"KAFKA_CONFLUENT_SUPPORT_METRICS_ENABLE": "false", "KAFKA_ADVERTISED_LISTENERS": "BROKER://localhost:9092"}
    container = project.start(environment=KRAFT | ID | ON_9093 | own, ports=["30771:9093"], entrypoint=["sh"], command=["-c", waiting(path)])
    serves(container, path, 0o777, [f"{EXPORT}broker:9092", f"{CONFLUENT}/run \n"], "Kafka Server started")


CHECKS = [javas_kafka_container_starts, javas_confluent_kafka_container_starts]
NIGHTLY_CHECKS = [the_module_for_go_starts, the_module_for_python_starts_without_its_zookeeper, the_module_for_node_starts_in_kraft_mode]
