"""Makes the pictures of docs/how-to/operate/console.md and of the demo: `tests/run console --only=screenshots`."""

import subprocess

import pytest

from tests.harness.broker import REPOSITORY
from tests.harness.checks import wait_until
from tests.harness.console.chromium import RUN_SECONDS_MAX, node
from tests.harness.console.web import Browser, console_broker
from tests.harness.demo import running_demo
from tests.harness.security.acls import AUTHORIZER, DENY, PREFIXED, Client, acl
from tests.operations.console.browsers import wait_for_rates
from tests.operations.console.shop import Shop

pytestmark = pytest.mark.on_request

FOLDER = REPOSITORY / "docs" / "images"
# The demo measures every 5 seconds. These points show two waves of its traffic.
DEMO_POINTS = 20
ACLS = [
    acl("checkout", "WRITE", "TOPIC", "orders"),
    acl("billing", "READ", "TOPIC", "orders"),
    acl("billing", "READ", "GROUP", "invoice-", PREFIXED),
    acl("reports", "READ", "TOPIC", "*", host="10.1.0.7"),
    acl("reports", "READ", "TOPIC", "payments", permission=DENY),
]


def save_pictures(broker, kind, points):
    wait_until(
        lambda: len(Browser(broker).api("/overview")["produced_history"]) >= points,
        RUN_SECONDS_MAX,
        "the charts are full",
        5,
    )
    FOLDER.mkdir(exist_ok=True)
    subprocess.run(node("screenshots.mjs", broker, FOLDER, kind), check=True, timeout=RUN_SECONDS_MAX)
    print(f"The pictures are in {FOLDER}.")


def test_the_pictures_of_the_console_are_saved():
    with console_broker({"yeoul.cluster.name": "shop-seoul", **AUTHORIZER}) as broker, Client(broker.port) as client:
        client.set_acls(*ACLS)
        with Shop(broker):
            wait_for_rates(broker)
            save_pictures(broker, "console", 6)


def test_the_pictures_of_the_demo_are_saved(tmp_path):
    with running_demo(tmp_path) as demo:
        demo.wait_for_situations()
        save_pictures(demo, "demo", DEMO_POINTS)
