"""The Kafka modules of Testcontainers start the image. The programs in testcontainers/ run from the cache, with their packages."""

import shutil
import subprocess
from pathlib import Path

import pytest

from tests.harness.broker import START_SECONDS_MAX
from tests.harness.clients.javascript_client import install
from tests.harness.images import run
from tests.onboarding.packaging.image.clients import advertised, read, write
from tests.runner.build_folder import CACHE

pytestmark = [pytest.mark.yeoul_only, pytest.mark.area("testcontainers")]

HOME = CACHE / "testcontainers"


def download():
    install(Path(__file__).with_name("testcontainers"), HOME)
    shutil.rmtree(HOME / "target", ignore_errors=True)
    run("mvn", "-q", "-B", "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies", cwd=HOME)
    run("go", "build", "-o", "start", "start.go", cwd=HOME)


def kafka_container(image):
    # tests/run installs the library only for this suite.
    from testcontainers.community.kafka import KafkaContainer

    return KafkaContainer(image)


def serves(address):
    assert advertised(address.rpartition(":")[2]) == [address]
    write("a", address)
    assert read(address) == ["a"]


def starts_brokers(*command):
    limited = ["timeout", str(START_SECONDS_MAX), *command]
    with subprocess.Popen(limited, cwd=HOME, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as program:
        addresses = program.stdout.readline().split()
        assert addresses, "the program printed no address"
        for address in addresses:
            serves(address)
    assert program.returncode == 0


def test_python_starts_it_in_kraft_mode(project):
    run("docker", "tag", "yeoul", "yeoul:8.0.0")
    with kafka_container("yeoul:8.0.0").with_kraft() as kafka:
        serves(kafka.get_bootstrap_server())
        project.running().healthy()


@pytest.mark.nightly
def test_python_starts_it_without_its_zookeeper(project):
    with kafka_container("yeoul") as kafka:
        serves(kafka.get_bootstrap_server())


@pytest.mark.nightly
def test_java_starts_it_with_both_classes(project):
    starts_brokers("java", "-XX:TieredStopAtLevel=1", "-cp", "target/dependency/*", "Start.java")


@pytest.mark.nightly
def test_node_starts_it(project):
    run("docker", "tag", "yeoul", "yeoul:8.0.0")
    starts_brokers("node", "start.mjs")


@pytest.mark.nightly
def test_go_starts_it(project):
    starts_brokers("./start")
