"""Servers behind a proxy and with a private authority. Each test applies the remedy that the error names."""

import contextlib
import os
import select
import socket
import ssl
import threading
from socketserver import StreamRequestHandler, ThreadingTCPServer

import pytest

from tests.harness.console.web import Browser
from tests.harness.lakes import Lake
from tests.harness.layouts import on
from tests.harness.object_stores import SeaweedFs
from tests.harness.registries import other_registry
from tests.harness.security.certificates import Authority
from tests.harness.tier.histories import History
from tests.harness.tier.restores import wait_for_backup
from tests.storage.tiering.layouts import SINGLE, Layout
from tests.storage.tiering.stores import has_logged

pytestmark = pytest.mark.nightly
PRIVATE_NETWORK = Layout("private network", SINGLE, SeaweedFs)

# Only the proxy can reach this name.
URL = "https://private.invalid"


@contextlib.contextmanager
def proxy_to(home, port):
    """Gives the URL of a proxy, whose tunnels add TLS to the server on this port, and the file of its authority."""
    authority = Authority(home, "private")
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(authority.issue("server", "DNS:private.invalid"))

    class Tunnel(StreamRequestHandler):
        def handle(self):
            while self.rfile.readline().strip():
                pass
            self.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n")
            with (
                contextlib.suppress(OSError),
                tls.wrap_socket(self.request, True) as client,
                socket.create_connection(("127.0.0.1", port)) as server,
            ):
                while data := (source := select.select([client, server], [], [])[0][0]).recv(1 << 20):
                    (server if source is client else client).sendall(data)

    with ThreadingTCPServer(("127.0.0.1", 0), Tunnel) as proxy:
        proxy.daemon_threads = True
        threading.Thread(target=proxy.serve_forever, args=[0.01], daemon=True).start()
        try:
            yield f"http://127.0.0.1:{proxy.server_address[1]}", str(authority.certificate)
        finally:
            proxy.shutdown()


def variables(store, proxy):
    return {
        "AWS_ACCESS_KEY_ID": store.KEY,
        "AWS_SECRET_ACCESS_KEY": store.SECRET,
        "AWS_ENDPOINT": URL,
        "HTTPS_PROXY": proxy,
    }


@on(PRIVATE_NETWORK)
def test_the_console_reaches_a_private_registry(cluster):
    node, remedy = cluster[1], "yeoul.console.registry.ssl.truststore.location"
    with (
        other_registry(lambda _: (200, [])) as flag,
        proxy_to(cluster.home, int(flag.rpartition(":")[2].split("/")[0])) as (proxy, authority),
    ):
        node.extra |= {"yeoul.console.registry.url": URL, "yeoul.console.registry.proxy.url": proxy}
        cluster.restart()
        cluster.until(lambda: remedy in Browser(node).request("GET", "/schemas").text, "the page names the setting")

        node.extra |= {remedy: authority}
        cluster.restart()
        cluster.until(lambda: Browser(node).request("GET", "/schemas").status == 200, "the page lists the subjects")


@on(PRIVATE_NETWORK)
def test_the_lake_reaches_a_private_bucket(cluster):
    node, location = cluster[1], f"{cluster.store.url}/lake"
    without_copy = {"remote.storage.enable": "false", "local.retention.ms": -2, "yeoul.backup.enable": "false"}
    History(cluster, "table", configs=without_copy | {"yeoul.table.enable": "true"}).add(1)

    with proxy_to(cluster.home, node.link.target[1]) as (proxy, authority):
        environment = variables(cluster.store, proxy)
        with Lake(node, location=location, environment=environment) as failing:
            cluster.until(lambda: "`SSL_CERT_FILE`" in failing.last_words(), "the log names the variable")

        for remedy in ("SSL_CERT_FILE", "AWS_SSL_TRUSTSTORE_LOCATION"):
            with Lake(node, location=location, environment=environment | {remedy: authority}) as working:
                working.complete("table")


@on(PRIVATE_NETWORK)
def test_the_broker_and_the_restore_reach_a_private_bucket(cluster):
    node, remedy = cluster[1], "rsm.config.ssl.truststore.location"
    with proxy_to(cluster.home, node.link.target[1]) as (proxy, authority):
        node.extra |= {"rsm.config.endpoint": URL, "rsm.config.proxy.url": proxy}
        cluster.restart()
        topic = History(cluster, "private").add()
        cluster.until(lambda: has_logged(node, remedy), "the log names the setting")

        node.extra |= {remedy: authority}
        cluster.restart()
        topic.wait_until_only_in_tier().check_records()

        environment = os.environ | variables(cluster.store, proxy)
        error = cluster.yeoul(
            "backup", "restore", "--from", cluster.store.url, "--dry-run", code=1, env=environment
        ).stderr
        assert remedy in error, error
        assert "--from-config" in error, error

        settings = node.home / "store.properties"
        settings.write_text("".join(f"{key}={value}\n" for key, value in node.extra.items()))
        wait_for_backup(cluster, "--from-config", settings)
