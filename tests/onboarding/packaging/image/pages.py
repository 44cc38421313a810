"""Runs the `docker` commands of README.md and docs/how-to/operate/running.md as they are written."""

import contextlib
import json
import re
import shlex
import signal
import subprocess

import pytest

from tests.harness.broker import REPOSITORY, START_SECONDS_MAX
from tests.harness.checks import wait_until
from tests.harness.documents import blocks
from tests.harness.images import run
from tests.onboarding.packaging.image.clients import console_status, read, write

pytestmark = pytest.mark.yeoul_only

PAGE = "docs/how-to/operate/running.md"


def commands_of(page, heading=None):
    """Returns {command: shown output} for a page, or for one section."""
    text = (REPOSITORY / page).read_text().replace("\\\n", "")
    if heading:
        text = text.partition(f"# {heading}\n")[2].partition("\n#")[0]
    commands = dict(re.findall(r"^\$ (docker .*)\n((?:[^$`].*\n)*)", text, re.MULTILINE))
    assert commands, f"{page} has no commands in {heading}"
    return commands


def follow(project, commands):
    for line, shown in commands.items():
        printed = run("sh", "-c", line, cwd=REPOSITORY, stdin=subprocess.DEVNULL)
        assert shown in printed, f"{line} printed {printed}"
        if line.startswith(("docker run -d", "docker start")):
            project.running().healthy()


@contextlib.contextmanager
def in_foreground(line):
    """Ctrl-C must stop the command after the block."""
    with subprocess.Popen(shlex.split(line), stdout=subprocess.DEVNULL) as client:
        try:
            yield
            client.send_signal(signal.SIGINT)
            assert client.wait(START_SECONDS_MAX) == 0
        finally:
            client.kill()


def test_the_demo_of_the_readme_prints_addresses_that_the_host_reaches(project):
    (line,) = [line for line in commands_of("README.md") if line.startswith("docker run")]
    assert line in commands_of(PAGE), f"{PAGE} starts the demo with another command"
    with in_foreground(line):
        demo = project.running().healthy()
        for text in (
            "Console: http://127.0.0.1:9095\n",
            "http://127.0.0.1:9095/shop\n",
            "http://127.0.0.1:8081",
            "Login: ",
        ):
            demo.said(text)
        password = re.search(r"Login: user admin, password (\w+)", demo.log())[1]
        assert [console_status(password), console_status("wrong")] == [200, 401]

        run("curl", "--fail", "http://127.0.0.1:8081/subjects")
        write("a")
        assert read() == ["a"]

        answer = run(
            "curl",
            "--fail-with-body",
            "-u",
            f"admin:{password}",
            "http://127.0.0.1:9095/api/v1/sql?q=select+count(*)+from+events",
        )
        assert int(json.loads(answer)["rows"][0][0]) == 1


@pytest.mark.nightly
def test_the_commands_of_the_readme_work_in_the_container(project):
    wanted = [block for block in blocks("README.md") if re.search("^yeoul ", block.commands, re.MULTILINE)]
    assert wanted, "README.md has no commands of Yeoul"

    demo = project.start(command=["demo"]).healthy()
    demo.said("is ready")
    for block in wanted:
        block.check_output(
            demo.call(shlex.join(["bash", "-e", "-o", "pipefail", "-c", f"exec 2>&1\n{block.commands}"]))
        )
    demo.stop()
    print(f"{len(wanted)} blocks")


@pytest.mark.nightly
def test_a_broker_has_a_health_check_sql_and_a_lake(project):
    follow(project, commands_of(PAGE, "Start a broker"))
    commands = commands_of(PAGE, "SQL and the lake")
    lake, _ = commands.popitem()
    follow(project, commands | commands_of(PAGE, "Health check"))
    project.running().call("yeoul produce greetings", '{"n": 1}\n')
    volume = project.volume("lake")
    with in_foreground(lake):
        wait_until(lambda: any(volume.rglob("*.parquet")), START_SECONDS_MAX, "the lake writes a file", pause=0.2)


@pytest.mark.nightly
def test_the_flags_of_the_table_open_the_console_and_the_registry(project):
    console, registry = re.findall(r"\| `(-p .*)` \|", (REPOSITORY / PAGE).read_text())
    follow(project, {f"docker run -d {console} yeoul": ""})
    assert [console_status("CHOOSE-ONE"), console_status("wrong")] == [200, 401]

    project.running().said(f"only inside the container. To open it without a login, add {registry})")
    project.running().stop()
    follow(project, {f"docker run -d {registry} yeoul": ""})
    assert json.loads(run("curl", "--fail", "http://127.0.0.1:8081/subjects")) == []


@pytest.mark.nightly
def test_a_broker_gets_tls_and_logins(project):
    follow(project, commands_of(PAGE, "Add TLS and logins"))


@pytest.mark.nightly
def test_compose_starts_a_cluster(project):
    follow(project, commands_of(PAGE, "Docker Compose"))
