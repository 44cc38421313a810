"""The Kafka modules of Testcontainers start the image. The programs in testcontainers/ run from the cache, with their packages."""

import shutil
import subprocess
from pathlib import Path

from testcontainers.kafka import KafkaContainer

from tests.compatibility.clients.javascript_client import install
from tests.harness.broker import START_SECONDS_MAX
from tests.harness.checks import check, same
from tests.onboarding.packaging.image.build import CACHE, run
from tests.onboarding.packaging.image.clients import advertised, read, write

HOME = CACHE / "testcontainers"


def download():
    install(Path(__file__).with_name("testcontainers"), HOME)
    shutil.rmtree(HOME / "target", ignore_errors=True)
    run("mvn", "-q", "-B", "org.apache.maven.plugins:maven-dependency-plugin:3.8.1:copy-dependencies", cwd=HOME)
    run("go", "build", "-o", "start", "start.go", cwd=HOME)


def serves(address):
    same(advertised(address.rpartition(":")[2]), [address])
    write("a", address)
    same(read(address), ["a"])


def starts_brokers(*command):
    limited = ["timeout", str(START_SECONDS_MAX), *command]
    with subprocess.Popen(limited, cwd=HOME, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as program:
        addresses = program.stdout.readline().split()
        check(addresses, "the program printed no address")
        for address in addresses:
            serves(address)
    same(program.returncode, 0)


def python_starts_it_in_kraft_mode(project):
    run("docker", "tag", "yeoul", "yeoul:8.0.0")
    with KafkaContainer("yeoul:8.0.0").with_kraft() as kafka:
        serves(kafka.get_bootstrap_server())
        project.running().healthy()


def python_starts_it_without_its_zookeeper(_):
    with KafkaContainer("yeoul") as kafka:
        serves(kafka.get_bootstrap_server())


def java_starts_it_with_both_classes(_):
    starts_brokers("java", "-XX:TieredStopAtLevel=1", "-cp", "target/dependency/*", "Start.java")


def node_starts_it(_):
    run("docker", "tag", "yeoul", "yeoul:8.0.0")
    starts_brokers(CACHE / "node-22" / "bin" / "node", "start.mjs")


def go_starts_it(_):
    starts_brokers("./start")


CHECKS = [python_starts_it_in_kraft_mode]
NIGHTLY_CHECKS = [
    python_starts_it_without_its_zookeeper,
    java_starts_it_with_both_classes,
    node_starts_it,
    go_starts_it,
]
