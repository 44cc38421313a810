"""The records are on the volume of the user, or the node says that they are not."""

import re

import pytest

from tests.harness.broker import REPOSITORY, Broker
from tests.harness.images import run
from tests.harness.private_disk import DISK
from tests.onboarding.packaging.image.clients import PORTS, read, write

pytestmark = pytest.mark.yeoul_only


def keeps_records(project, volume, *anonymous, **service):
    """A second container, which gets only `volume`, must have the record of the first one. Returns the first log."""
    first = project.start(ports=PORTS, volumes=[volume], mounts=list(anonymous), **service).healthy()
    write(volume)
    log = first.log()
    first.kill()
    second = project.start(ports=PORTS, volumes=[volume], **service).healthy()
    assert read() == [volume]
    second.stop()
    assert "lost with the container" not in log, log
    return log


@pytest.mark.nightly
def test_each_path_of_the_page_keeps_the_records(project):
    page = (REPOSITORY / "docs/how-to/operate/running.md").read_text()
    table = page.partition("| volume at |")[2].partition("\n\n")[0]
    paths = sorted(set(re.findall(r"`(/[^`]+)`", table)))
    assert len(paths) == 14
    for number, path in enumerate(paths):
        keeps_records(project, f"volume-{number}:{path}")


@pytest.mark.nightly
def test_an_anonymous_volume_gets_no_records(project):
    from docker.types import Mount

    assert not project.docker.images.get("yeoul").attrs["Config"].get("Volumes"), (
        "the image creates an anonymous volume"
    )
    keeps_records(project, "kafka:/var/lib/kafka", Mount("/var/lib/kafka/data", source=None))


def test_a_setting_that_misses_the_volume_is_replaced_with_a_warning(project):
    (project.volume("kafka") / "lost+found").mkdir(mode=0o700)
    log = keeps_records(
        project, "kafka:/var/lib/kafka/data", environment={"KAFKA_LOG_DIRS": "/tmp/kraft-combined-logs"}
    )
    assert "`log.dirs=/tmp/kraft-combined-logs` is on no volume" in log, log


@pytest.mark.nightly
def test_any_user_can_run_it_with_a_read_only_root(project):
    keeps_records(project, "kafka:/data", user="1000680000", read_only=True)


@pytest.mark.nightly
def test_a_read_only_volume_is_named_as_the_cause(project):
    project.start(volumes=["kafka:/data:ro"]).ends(1, "is on a read-only volume")


@pytest.mark.nightly
def test_two_volumes_need_a_choice(project):
    volumes = ["first:/kafka", "second:/bitnami"]
    project.start(volumes=volumes).ends(1, "KAFKA_LOG_DIRS=/bitnami/kafka/data")
    project.start(volumes=volumes, environment={"KAFKA_LOG_DIRS": "/bitnami/kafka/data"}).healthy()


@pytest.mark.nightly
def test_the_data_of_a_zookeeper_cluster_stays_untouched(project):
    volume = project.volume("kafka")
    (volume / "meta.properties").write_text("version=0\nbroker.id=1\ncluster.id=MkU3OEVBNTcwNTJENDM2Qk\n")
    (volume / "events-0").mkdir()
    run("chown", "-R", "1000", volume)
    project.start(
        volumes=["kafka:/var/lib/kafka/data"], environment={"KAFKA_ZOOKEEPER_CONNECT": "zookeeper:2181"}
    ).ends(1, "to KRaft")
    project.start(
        volumes=["kafka:/data"], command=["server", "--data", "/data"], environment={"YEOUL_CONTAINER": ""}
    ).ends(1, "to KRaft")
    assert sorted(file.name for file in volume.iterdir()) == ["events-0", "meta.properties"]


@pytest.mark.nightly
def test_secured_data_needs_its_settings(project):
    project.start(volumes=["kafka:/data"], command=["security", "init", "/data/secure"]).ends(0, "server.properties")
    project.start(volumes=["kafka:/data"]).ends(1, "`server /data/secure/server.properties`")


@pytest.mark.nightly
def test_the_command_server_uses_the_volume_too(project):
    keeps_records(project, "kafka:/var/lib/kafka/data", command=["server"])


@pytest.mark.nightly
def test_other_files_at_data_stay_untouched(project):
    volume = project.volume("samples")
    (volume / "sample-1").mkdir()
    keeps_records(project, "samples:/data")
    assert sorted(file.name for file in volume.iterdir()) == ["kafka-logs", "sample-1"]


@pytest.mark.nightly
def test_existing_data_is_never_passed_over_silently(project):
    def start(directory, **variables):
        return project.start(volumes=["kafka:/kafka"], environment={"KAFKA_LOG_DIRS": directory, **variables})

    start("/kafka/logs-1").healthy().stop()
    start("/kafka/logs-1", KAFKA_NODE_ID=2).ends(1, "Stored node id 1")
    start("/kafka").ends(1, "KAFKA_LOG_DIRS=/kafka/logs-1")
    (project.volume("kafka") / "private").mkdir(mode=0o700)
    beside = start("/kafka/logs-2").healthy()
    beside.said("although /kafka/logs-1 has data")
    beside.said("may not read /kafka/private")


@pytest.mark.nightly
def test_the_metadata_log_survives_the_container(project):
    keeps_records(
        project, "both:/kafka", environment={"KAFKA_LOG_DIRS": "/tmp/logs", "KAFKA_METADATA_LOG_DIR": "/tmp/logs"}
    )
    keeps_records(project, "apart:/kafka", environment={"KAFKA_METADATA_LOG_DIR": "/kafka/metadata"})


@pytest.mark.nightly
def test_the_data_of_apache_kafka_is_served_as_its_owner(project):
    volume = project.volume("kafka")
    with Broker(
        DISK / "kafka", "apache-kafka", {"log.dirs": volume / "kafka" / "data", "auto.create.topics.enable": "true"}
    ) as kafka:
        write("old", f"127.0.0.1:{kafka.port}")
        kafka.stop()
    run("chown", "-R", "1001:0", volume)
    service = {"ports": PORTS, "volumes": ["kafka:/bitnami", "empty:/data"]}
    project.start(**service).ends(1, 'user: "1001"')
    project.start(**service, user="1001").healthy()
    write("new")
    assert read() == ["old", "new"]
