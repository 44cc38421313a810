"""`run serve`: the shop and its page run until Ctrl-C."""

import shlex
import sys
import time

from runner.install import EXAMPLE
from runner.processes import Failure, free_port, listens
from shop.shop import WAREHOUSES, Shop, Unavailable

FIRST_STOCK = {f"{warehouse}/sku-{number:02}": 10 for warehouse in WAREHOUSES for number in range(1, 8)}


def serve(cluster, hold_seconds):
    """Ends only with a signal or a failure."""
    supervisor = cluster.supervisor
    cluster.command("topics", "--create", "--topic", "stock", "--puts").finish()
    try:
        Shop(cluster.http_url).deliver("first", FIRST_STOCK)
    except Unavailable as error:
        raise Failure(f"the first delivery failed: {error}") from None

    port = free_port()
    server = [sys.executable, EXAMPLE / "shop/server.py", port, cluster.http_url, hold_seconds]
    supervisor.start("server.py", server).wait_until(lambda: listens(port))

    print(greeting(cluster, f"http://127.0.0.1:{port}", hold_seconds), flush=True)
    while True:
        supervisor.check()
        time.sleep(0.5)


def greeting(cluster, url, hold_seconds):
    return f"""
The shop is ready: {url}
Console: {cluster.http_url}

Sell an item with its button. Or hold a basket, pay for it within {hold_seconds} s, and cancel it:
  curl {url}/orders/17 -d '{{"items": {{"seoul/sku-01": 2, "busan/sku-07": 1}}}}'
  curl -X POST {url}/orders/17/pay
  curl -X POST {url}/orders/17/cancel

List the stock and the orders, and see why a stock has its number:
  {shlex.quote(str(cluster.yeoul))} get stock {shlex.join(cluster.flags)}
  {shlex.quote(str(cluster.yeoul))} get stock item/seoul/sku-01 --history {shlex.join(cluster.flags)}

Stop with Ctrl-C. This deletes {cluster.supervisor.folder}"""
