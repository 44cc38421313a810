"""Makes the pictures of docs/how-to/operate/console.md and of the demo: `tests/run console --only=screenshots`. It is not part of the suite."""

import subprocess
import tempfile

from tests.harness.broker import REPOSITORY
from tests.harness.checks import wait_until
from tests.operations.console.browsers import RUN_SECONDS_MAX, node, wait_for_rates
from tests.operations.console.demo import running_demo
from tests.operations.console.shop import Shop
from tests.operations.console.web import Browser, console_broker
from tests.operations.security.guarded import AUTHORIZER, DENY, PREFIXED, Client, acl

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
    return str(FOLDER)


def run(suite):
    with console_broker({"yeoul.cluster.name": "shop-seoul", **AUTHORIZER}) as broker, Client(broker.port) as client:
        client.set_acls(*ACLS)
        with Shop(broker):
            wait_for_rates(broker)
            suite.step("screenshots: the pictures of the console are saved", save_pictures, broker, "console", 6)
    with tempfile.TemporaryDirectory(prefix="yeoul-console-") as home, running_demo(home) as demo:
        demo.wait_for_situations()
        suite.step("screenshots: the pictures of the demo are saved", save_pictures, demo, "demo", DEMO_POINTS)
