"""Makes the pictures of docs/console.md: `tests/run console --only=screenshots`. It is not part of the suite."""

import subprocess

from broker import REPOSITORY
from browsers import RUN_SECONDS_MAX, node, wait_for_rates
from shop import Shop
from web import console_broker

FOLDER = REPOSITORY / "docs" / "images"


def save_pictures(broker):
    wait_for_rates(broker)
    FOLDER.mkdir(exist_ok=True)
    subprocess.run(node("screenshots.mjs", broker, FOLDER), check=True, timeout=RUN_SECONDS_MAX)
    return str(FOLDER)


def run(suite):
    with console_broker({"yeoul.cluster.name": "shop-seoul"}) as broker, Shop(broker):
        suite.step("screenshots: the pictures are saved", save_pictures, broker)
