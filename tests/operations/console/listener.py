"""The HTTP listener: its address, its limits, HTTPS, and the passwords that it accepts."""

import contextlib
import http.client
import json
import re
import socket
import ssl
import time
from types import SimpleNamespace

import pytest

from tests.harness.broker import REPOSITORY, Broker, lists_a_broker
from tests.harness.checks import wait_until
from tests.harness.commands import yeoul
from tests.harness.console.logins import set_password
from tests.harness.console.web import SECONDS_MAX, Browser, add_console, basic, console_broker
from tests.harness.ports import reserve_server_port
from tests.harness.security.acls import Client
from tests.harness.server_command import server

CONSOLE_REQUESTS_MAX = 48
SCRAM = {"listener.name.users.sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256"}


@pytest.fixture(scope="module")
def broker():
    with console_broker(SCRAM, has_logins=True) as broker:
        yield broker


def test_the_console_has_the_client_port_plus_3(tmp_path):
    port = reserve_server_port()
    console = SimpleNamespace(http_port=port + 3)
    with server(tmp_path / "default.log", "Stop with Ctrl-C", "--port", port, "--data", tmp_path / "default") as said:
        assert f"\nConsole: http://127.0.0.1:{console.http_port}\n" in said, f"the broker said {said}"
        Browser(console).get("/")
        for host, status in (("localhost", 200), ("rebound.example", 403)):
            Browser(console, {"Host": f"{host}:{console.http_port}"}).get("/metrics", status)


def test_a_taken_port_does_not_stop_the_broker(tmp_path):
    port = reserve_server_port()
    words = ["--port", port, "--data", tmp_path / "default", "--override", f"yeoul.http.listener=127.0.0.1:{port + 2}"]

    with (
        socket.create_server(("127.0.0.1", port + 2)),
        server(tmp_path / "taken.log", "Stop with Ctrl-C", *words) as said,
    ):
        warnings = [line for line in said.splitlines() if "yeoul.http.listener" in line]
        assert len(warnings) == 1, f"the broker said {said}"
        assert "WARN" in warnings[0]
        assert "Console:" not in said
        assert lists_a_broker(port), "the broker does not serve clients"


@pytest.mark.parametrize(
    ("host", "settings", "status"),
    [
        pytest.param("0.0.0.0", {}, 403, id="exposed"),
        pytest.param("127.0.0.1", {"yeoul.console.enable": "false"}, 404, id="disabled"),
    ],
)
def test_metrics_work_without_a_console(tmp_path, host, settings, status):
    broker = add_console(Broker(tmp_path, "yeoul", settings))
    broker.extra["yeoul.http.listener"] = f"{host}:{broker.http_port}"

    with broker:
        paths = ("/", "/api/v1/changes", "/metrics", "/health/live")
        statuses = [Browser(broker).request("GET", path).status for path in paths]

    assert statuses == [status, status, 200, 200]


def test_the_compose_example_has_a_login(tmp_path):
    port = reserve_server_port()
    page = re.sub(
        r":(909\d)",
        lambda found: f":{int(found[1]) - 9092 + port}",
        (REPOSITORY / "docs/how-to/operate/console.md").read_text(),
    )
    variables = dict(re.findall(r'^ +(KAFKA_\w+): "?(.+?)"?$', page, re.MULTILINE))

    with server(
        tmp_path / "compose.log",
        f"Console: http://localhost:{port + 3}",
        "--port",
        port,
        "--data",
        tmp_path / "compose",
        "--environment",
        **variables,
    ):
        Browser(SimpleNamespace(http_port=port + 3)).sign_in("admin", "CHOOSE-ONE").api("/changes")


def open_post(broker, length=100, body="", path="/login"):
    """A connection whose request announces `length` bytes. Without `body`, it never sends them."""
    connection = socket.create_connection(("127.0.0.1", broker.http_port), timeout=SECONDS_MAX)
    connection.sendall(f"POST {path} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {length}\r\n\r\n{body}".encode())
    return contextlib.closing(connection)


def post_status(broker):
    with open_post(broker, 1, "x") as connection:
        return connection.recv(100).split()[1]


def test_the_api_refuses_a_large_body_in_json(broker):
    with open_post(broker, 5 << 20, path="/api/v1/topics") as large, http.client.HTTPResponse(large) as response:
        response.begin()
        assert (response.status, response.headers["Content-Type"]) == (413, "application/json")
        assert json.load(response) == {
            "error": "PAYLOAD_TOO_LARGE",
            "message": "The body of the request exceeds 4 MiB.",
        }


def test_a_flood_leaves_room_for_metrics(broker):
    browser = Browser(broker)
    with open_post(broker, 5 << 20) as large:
        assert large.recv(100).startswith(b"HTTP/1.1 413"), "the listener accepts a body of 5 MiB"

    with contextlib.ExitStack() as stack:
        for _ in range(2 * CONSOLE_REQUESTS_MAX):
            stack.enter_context(open_post(broker))
        wait_until(lambda: post_status(broker) == b"503", SECONDS_MAX, "the console rejects further bodies")
        for path in ("/health/ready", "/login"):
            browser.get(path)
        Browser(broker, basic("admin")).get("/metrics")
        assert post_status(broker) == b"503", "the metrics or the page have waited for the end of the flood"

    wait_until(lambda: post_status(broker) != b"503", SECONDS_MAX, "the console recovers")


def test_a_new_password_ends_sessions(broker):
    with Client(broker.port) as admin:
        set_password(admin, "mina", "first 여울")
    browser, script = Browser(broker).sign_in("mina", "first 여울"), Browser(broker, basic("mina", "first 여울"))
    for client in (browser, script):
        client.api("/changes")

    with Client(broker.port) as admin:
        set_password(admin, "mina", "second")

    for client in (browser, script):
        client.api("/changes", status=401)
    Browser(broker, basic("mina", "second")).api("/changes")


def test_failed_logins_look_alike_and_are_counted(broker):
    def failures():
        metrics = Browser(broker, basic("admin")).get("/metrics").body.decode()
        return int(re.search(r'failed_authentication_total{listener="USERS"} (\d+)', metrics)[1])

    before = failures()
    answers = [Browser(broker, basic(user, "guess-1234")).api("/changes", status=401) for user in ("alice", "nobody")]
    assert answers[0] == answers[1], f"{failures() - before} failures: {answers}"
    assert failures() == before + 2

    log = broker.log.read_text()
    assert "failed authentication" in log, f"the log is {log}"
    assert "guess-1234" not in log


def test_security_init_gives_a_login_over_https(tmp_path):
    port, folder = reserve_server_port(), tmp_path / "secured"
    assert f"http://127.0.0.1:{port + 3}" in yeoul("security", "init", folder, "--port", port).stdout, (
        "the instructions lack the console"
    )

    password = re.search(r"sasl.password=(.*)", (folder / "librdkafka.properties").read_text())[1]
    node, tls = SimpleNamespace(http_port=port + 3), ssl.create_default_context(cafile=folder / "ca.crt")
    url = f"https://127.0.0.1:{node.http_port}"

    with server(
        tmp_path / "secured.log", url, folder / "server.properties", "--override", "yeoul.http.ssl.enable=true"
    ):
        Browser(node, tls=tls).api("/changes", status=401)
        Browser(node, tls=tls).sign_in("admin", password).api("/changes")
        yeoul("cache", "--http", url, "--command-config", folder / "client.properties")
        with contextlib.suppress(OSError, http.client.HTTPException):
            assert Browser(node).request("GET", "/metrics").status != 200, "the listener accepts plain HTTP"


@pytest.mark.nightly
def test_an_old_connection_gets_its_whole_response(broker):
    with contextlib.closing(
        http.client.HTTPConnection("127.0.0.1", broker.http_port, timeout=SECONDS_MAX)
    ) as connection:
        opened = time.monotonic()
        while time.monotonic() - opened < 56:
            connection.request("GET", "/health/live")
            connection.getresponse().read()
            time.sleep(0.5)

        form = b"name=alice&password=alice-secret"
        connection.request("POST", "/login", headers={"Content-Length": str(len(form))})
        time.sleep(61 - (time.monotonic() - opened))
        connection.send(form)

        assert connection.getresponse().status == 303, "the login has failed"

    with open_post(broker) as slow:
        assert slow.recv(100).startswith(b"HTTP/1.1 4"), "a missing body has no timeout"
