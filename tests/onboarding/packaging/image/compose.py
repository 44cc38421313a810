"""Runs the services of examples/compose."""

import yaml

from tests.harness.broker import REPOSITORY, START_SECONDS_MAX
from tests.harness.checks import same, wait_until
from tests.onboarding.packaging.image.build import run
from tests.onboarding.packaging.image.clients import advertised, console_status, read, write

FOLDER = REPOSITORY / "examples" / "compose"
PASSWORD = 'a "b\\c'


def up(project, file):
    """Returns the services and their healthy containers, both by name."""
    services = yaml.safe_load((FOLDER / file).read_text())["services"]
    for service in services.values():
        same(service["environment"]["YEOUL_CONSOLE_PASSWORD"], None)
        service["environment"]["YEOUL_CONSOLE_PASSWORD"] = PASSWORD
    containers = {name: project.start(name, **service) for name, service in services.items()}
    for container in containers.values():
        container.healthy()
    same([console_status(PASSWORD), console_status("wrong")], [200, 401])
    return services, containers


def one_node_serves_the_host_and_other_containers(project):
    up(project, "one-node.yaml")
    same(advertised(9092), ["localhost:9092"])
    write("from the host")
    command = ["consume", "events", "--bootstrap-server", "broker:19092", "--from-beginning", "--max-messages", "1"]
    project.start("client", command=command).ends(0, "from the host")


def survives_each_failure(project, file, servers):
    services, containers = up(project, file)
    write("first", servers)
    for name, service in services.items():
        containers["broker-1"].call("yeoul wait --bootstrap-server broker-1:19092")
        same(advertised(9092), servers.split(","))
        containers[name].kill()
        write(name, servers)
        containers[name] = project.start(name, **service).healthy()
    same(read(servers), ["first", *services])


def three_nodes_survive_the_failure_of_each(project):
    survives_each_failure(project, "three-nodes.yaml", "localhost:9092,localhost:9192,localhost:9292")


def two_brokers_and_a_witness_survive_the_failure_of_each(project):
    survives_each_failure(project, "two-brokers-and-witness.yaml", "localhost:9092,localhost:9192")


def a_node_replaces_its_lost_volume(project):
    services, containers = up(project, "three-nodes.yaml")
    write("first")
    containers["broker-3"].stop()
    node = project.start("broker-3", **services["broker-3"] | {"volumes": ["new:/data"], "command": ["--replace"]})
    node.said("replacing node 3: complete")
    node.healthy().call("yeoul status --bootstrap-server broker-1:19092")
    same(read(), ["first"])


def followers_find_a_leader_whose_name_led_to_another_node(project):
    """A DNS cache has this effect when a container gets the old address of another."""
    services, containers = up(project, "three-nodes.yaml")
    first, servers, right = containers["broker-1"], "--bootstrap-server broker-1:19092", project.hosts.read_text()
    first.call(f"yeoul topics --create --topic events --replica-assignment 3:1:2 {servers}")
    containers["broker-3"].stop()
    project.hosts.write_text(right.replace("broker-3", "unknown").replace("broker-2", "broker-2 broker-3"))
    project.start("broker-3", **services["broker-3"]).healthy()
    election = f"yeoul leader-election --election-type preferred --topic events --partition 0 {servers}".split()
    wait_until(lambda: first.execute(*election).returncode == 0, START_SECONDS_MAX, "broker 3 leads")
    record = "yeoul produce --topic events --message-send-max-retries 1 --request-timeout-ms".split()
    first.execute(*record, "1000", *servers.split(), text="refused by broker 2\n")
    project.hosts.write_text(right)
    first.call(f"{' '.join(record)} 10000 {servers}", "replicated\n")


def docker_compose_accepts_the_files(_):
    same([run("docker-compose", "--file", file, "config", "--quiet") for file in FOLDER.glob("*.yaml")], [""] * 3)


CHECKS = [one_node_serves_the_host_and_other_containers]
NIGHTLY_CHECKS = [three_nodes_survive_the_failure_of_each, two_brokers_and_a_witness_survive_the_failure_of_each, a_node_replaces_its_lost_volume,
                  followers_find_a_leader_whose_name_led_to_another_node, docker_compose_accepts_the_files]
