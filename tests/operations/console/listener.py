"""The HTTP listener: its address, its limits, HTTPS, and the passwords that it accepts."""

import contextlib
import hashlib
import http.client
import os
import re
import socket
import ssl
import subprocess
import tempfile
import time
from pathlib import Path
from types import SimpleNamespace

from tests.harness.broker import REPOSITORY, START_SECONDS_MAX, Broker, lists_a_broker, yeoul_binary
from tests.harness.checks import check, wait_until
from tests.harness.ports import reserve_server_port
from tests.operations.console.web import SECONDS_MAX, Browser, add_console, basic, console_broker
from tests.operations.security.guarded import Client

CONSOLE_REQUESTS_MAX = 48
SCRAM = {"listener.name.users.sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256"}


def yeoul(*words):
    done = subprocess.run([yeoul_binary(), *map(str, words)], capture_output=True, text=True, timeout=SECONDS_MAX)
    check(done.returncode == 0, f"{words} failed: {done.stdout}{done.stderr}")
    return done.stdout


@contextlib.contextmanager
def server(log, last_line, *words, **variables):
    """Runs `yeoul server`, and returns its output up to a text."""
    command = [yeoul_binary(), "server", *map(str, words)]
    with (
        open(log, "wb") as out,
        subprocess.Popen(command, env=os.environ | variables, stdout=out, stderr=out) as process,
    ):
        try:
            wait_until(
                lambda: last_line in log.read_text() or process.poll() is not None,
                START_SECONDS_MAX,
                f"the broker prints {last_line!r}",
            )
            check(process.poll() is None, f"the broker exited: {log.read_text()}")
            yield log.read_text()
        finally:
            process.kill()


def the_default_port_is_used_unless_it_is_taken(home):
    port = reserve_server_port()
    with server(home / "default.log", "Stop with Ctrl-C", "--port", port, "--data", home / "default") as said:
        # A broker of another suite can have the port.
        if "cannot listen on port 9095" not in said:
            check("\nConsole: http://127.0.0.1:9095\n" in said, f"the broker said {said}")
            Browser(SimpleNamespace(http_port=9095)).get("/")
            for host, status in (("localhost:9095", 200), ("rebound.example:9095", 403)):
                Browser(SimpleNamespace(http_port=9095), {"Host": host}).get("/metrics", status)


def a_taken_port_does_not_stop_the_broker(home):
    port = reserve_server_port()
    words = ["--port", port, "--data", home / "default", "--override", f"yeoul.http.listener=127.0.0.1:{port + 2}"]
    with socket.create_server(("127.0.0.1", port + 2)), server(home / "taken.log", "Stop with Ctrl-C", *words) as said:
        warnings = [line for line in said.splitlines() if "yeoul.http.listener" in line]
        check(len(warnings) == 1 and "WARN" in warnings[0] and "Console:" not in said, f"the broker said {said}")
        check(lists_a_broker(port), "the broker does not serve clients")


def metrics_work_without_a_console(home):
    for name, host, settings, status in (
        ("exposed", "0.0.0.0", {}, 403),
        ("disabled", "127.0.0.1", {"yeoul.console.enable": "false"}, 404),
    ):
        broker = add_console(Broker(home / name, "yeoul", settings))
        broker.extra["yeoul.http.listener"] = f"{host}:{broker.http_port}"
        with broker:
            statuses = [
                Browser(broker).request("GET", path).status
                for path in ("/", "/api/v1/changes", "/metrics", "/health/live")
            ]
            check(statuses == [status, status, 200, 200], f"{name}: the statuses are {statuses}")


def the_compose_example_has_a_login(home):
    port = reserve_server_port()
    page = re.sub(
        r":(909\d)",
        lambda found: f":{int(found[1]) - 9092 + port}",
        (REPOSITORY / "docs/how-to/operate/console.md").read_text(),
    )
    variables = dict(re.findall(r'^ +(KAFKA_\w+): "?(.+?)"?$', page, re.MULTILINE))
    with server(
        home / "compose.log",
        f"Console: http://localhost:{port + 3}",
        "--port",
        port,
        "--data",
        home / "compose",
        "--environment",
        **variables,
    ):
        Browser(SimpleNamespace(http_port=port + 3)).sign_in("admin", "CHOOSE-ONE").api("/changes")


def open_post(broker, length=100, body=""):
    """A connection whose request announces `length` bytes. Without `body`, it never sends them."""
    connection = socket.create_connection(("127.0.0.1", broker.http_port), timeout=SECONDS_MAX)
    connection.sendall(f"POST /login HTTP/1.1\r\nHost: localhost\r\nContent-Length: {length}\r\n\r\n{body}".encode())
    return contextlib.closing(connection)


def post_status(broker):
    with open_post(broker, 1, "x") as connection:
        return connection.recv(100).split()[1]


def a_flood_leaves_room_for_metrics(broker):
    browser = Browser(broker)
    with open_post(broker, 5 << 20) as large:
        check(large.recv(100).startswith(b"HTTP/1.1 413"), "the listener accepts a body of 5 MiB")
    with contextlib.ExitStack() as stack:
        for _ in range(2 * CONSOLE_REQUESTS_MAX):
            stack.enter_context(open_post(broker))
        wait_until(lambda: post_status(broker) == b"503", SECONDS_MAX, "the console rejects further bodies")
        for path in ("/health/ready", "/login"):
            browser.get(path)
        Browser(broker, basic("admin")).get("/metrics")
        check(post_status(broker) == b"503", "the metrics or the page have waited for the end of the flood")
    wait_until(lambda: post_status(broker) != b"503", SECONDS_MAX, "the console recovers")


def set_password(broker, password):
    salted = hashlib.pbkdf2_hmac("sha256", password.encode(), b"salt", 4096)
    with Client(broker.port) as admin:
        credential = {"name": "mina", "mechanism": 1, "iterations": 4096, "salt": b"salt", "salted_password": salted}
        admin.succeed("AlterUserScramCredentials", 0, {"upsertions": [credential]})


def a_new_password_ends_sessions(broker):
    set_password(broker, "first 여울")
    browser, script = Browser(broker).sign_in("mina", "first 여울"), Browser(broker, basic("mina", "first 여울"))
    for client in (browser, script):
        client.api("/changes")
    set_password(broker, "second")
    for client in (browser, script):
        client.api("/changes", status=401)
    Browser(broker, basic("mina", "second")).api("/changes")


def failed_logins_look_alike_and_are_counted(broker):
    def failures():
        metrics = Browser(broker, basic("admin")).get("/metrics").body.decode()
        return int(re.search(r'failed_authentication_total{listener="USERS"} (\d+)', metrics)[1])

    before = failures()
    answers = [Browser(broker, basic(user, "guess-1234")).api("/changes", status=401) for user in ("alice", "nobody")]
    check(answers[0] == answers[1] and failures() == before + 2, f"{failures() - before} failures: {answers}")
    log = broker.log.read_text()
    check("failed authentication" in log and "guess-1234" not in log, f"the log is {log}")


def security_init_gives_a_login_over_https(home):
    port, folder = reserve_server_port(), home / "secured"
    check(
        f"http://127.0.0.1:{port + 3}" in yeoul("security", "init", folder, "--port", port),
        "the instructions lack the console",
    )
    password = re.search(r"sasl.password=(.*)", (folder / "librdkafka.properties").read_text())[1]
    node, tls = SimpleNamespace(http_port=port + 3), ssl.create_default_context(cafile=folder / "ca.crt")
    url = f"https://127.0.0.1:{node.http_port}"
    with server(home / "secured.log", url, folder / "server.properties", "--override", "yeoul.http.ssl.enable=true"):
        Browser(node, tls=tls).api("/changes", status=401)
        Browser(node, tls=tls).sign_in("admin", password).api("/changes")
        yeoul("cache", "--http", url, "--command-config", folder / "client.properties")
        with contextlib.suppress(OSError, http.client.HTTPException):
            check(Browser(node).request("GET", "/metrics").status != 200, "the listener accepts plain HTTP")


def an_old_connection_gets_its_whole_response(broker):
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
        check(connection.getresponse().status == 303, "the login has failed")
    with open_post(broker) as slow:
        check(slow.recv(100).startswith(b"HTTP/1.1 4"), "a missing body has no timeout")


def run(suite):
    def steps(argument, *actions):
        for action in actions:
            suite.step(f"listener: {action.__name__.replace('_', ' ')}", action, argument)

    with tempfile.TemporaryDirectory(prefix="yeoul-listener-") as home:
        steps(
            Path(home),
            the_default_port_is_used_unless_it_is_taken,
            a_taken_port_does_not_stop_the_broker,
            metrics_work_without_a_console,
            the_compose_example_has_a_login,
            security_init_gives_a_login_over_https,
        )
    with console_broker(SCRAM, has_logins=True) as broker:
        steps(
            broker,
            failed_logins_look_alike_and_are_counted,
            a_new_password_ends_sessions,
            a_flood_leaves_room_for_metrics,
        )
        if suite.nightly("listener: an old connection gets its whole response"):
            steps(broker, an_old_connection_gets_its_whole_response)
