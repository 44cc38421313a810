"""The programs in the image, and the commands with which Compose files call them."""

import json
import os
import re
import signal

from tests.harness.broker import START_SECONDS_MAX
from tests.harness.checks import same, wait_until
from tests.onboarding.packaging.image.build import run
from tests.onboarding.packaging.image.clients import PORTS, console_status, read, write


def kafkas_scripts_and_sql_work(project):
    same((project.image.config["User"], list(project.image.config["ExposedPorts"])), ("1000:1000", ["9092/tcp"]))
    broker = project.start(command=["--override", "advertised.listeners=PLAINTEXT://broker:9092"]).healthy()
    broker.said("/data is on no named volume")
    broker.said("set YEOUL_CONSOLE_PASSWORD")
    script = "cub kafka-ready -b broker:9092 1 120 && kafka-topics --bootstrap-server broker:9092 --create --topic events"
    project.start("setup", command=["bash", "-c", script]).ends(0, "Created topic events.")
    for program in ("./opt/kafka/bin/kafka-topics.sh", "kafka-topics.sh", "/bin/kafka-topics", "/opt/bitnami/kafka/bin/kafka-topics.sh"):
        same(broker.call(f"{program} --bootstrap-server localhost:9092 --list"), "events\n")
    same(broker.execute("cub", "kafka-ready", "2", "0", "-b", "broker:9092").returncode, 1)
    broker.call("yeoul produce events", '{"n": 41}\n')
    same(broker.call("yeoul sql --output csv 'select n + 1 as n from events'").split(), ["n", "42"])
    broker.call("yeoul lake --help")
    broker.stop()


def the_demo_prints_the_login_of_its_console(project):
    demo = project.start(command=["demo"], ports=[*PORTS, "9095:9095", "8081:8081"]).healthy()
    demo.said("Console: http://127.0.0.1:9095\n")
    password = re.search(r"Login: user admin, password (\w+)", demo.log())[1]
    same([console_status(password), console_status("wrong")], [200, 401])
    run("curl", "--fail", "http://127.0.0.1:8081/subjects")
    write("a")
    same(read(), ["a"])
    answer = run("curl", "--fail-with-body", "-u", f"admin:{password}", "http://127.0.0.1:9095/api/v1/sql?q=select+count(*)+from+events")
    same(int(json.loads(answer)["rows"][0][0]), 1)
    demo.stop()


def the_commands_that_the_demo_suggests_work(project):
    demo = project.start(command=["demo"]).healthy()
    commands = re.findall(r"^  (yeoul .*)", demo.log(), re.MULTILINE)
    same([bool(demo.call(command)) for command in commands], [True] * 4)


def the_lake_writes_to_its_volume(project):
    broker = project.start(environment={"KAFKA_ADVERTISED_LISTENERS": "PLAINTEXT://broker:9092"}).healthy()
    broker.call("yeoul topics create events --config yeoul.table.enable=true")
    broker.call("yeoul produce events", '{"n": 1}\n')
    command = ["lake", "--bootstrap-server", "broker:9092", "--location", "/lake", "--commit-interval-ms", "1000"]
    lake = project.start("lake", command=command, volumes=["lake:/lake"])
    wait_until(lambda: lake.check_running() or any(project.volume("lake").rglob("*.parquet")), START_SECONDS_MAX, "the lake writes a file")
    lake.stop()


def debian_has_the_programs_of_usual_health_checks(project):
    broker = project.start().healthy()
    for line in ("nc -z localhost 9092", "bash -c '</dev/tcp/broker/9092'", "curl -f localhost:9095/health/ready", "test -s /etc/ssl/certs/ca-certificates.crt"):
        broker.call(line)


def a_node_that_hangs_is_unhealthy(project):
    broker = project.start().healthy()
    os.kill(broker.pid(), signal.SIGSTOP)
    wait_until(lambda: not broker.is_healthy(), START_SECONDS_MAX, "the stopped node is unhealthy")
    os.kill(broker.pid(), signal.SIGCONT)
    broker.healthy()


CHECKS = [kafkas_scripts_and_sql_work, the_demo_prints_the_login_of_its_console]
NIGHTLY_CHECKS = [the_commands_that_the_demo_suggests_work, the_lake_writes_to_its_volume, debian_has_the_programs_of_usual_health_checks,
                  a_node_that_hangs_is_unhealthy]
