"""`run serve`: the reservation service, the kappa job and the stock page run until Ctrl-C."""

import json
import shlex
import sys
import time

import events as generator
import reference
from page import server as page
from runner.processes import Failure, free_port, listens, say
from runner.scenario import as_lines, require_same

SHOWN_SKU = "sku-07"


def serve(site, count):
    """Ends only with a signal or a failure."""
    cluster = site.cluster
    stock = cluster.create_topic("stock", "cleanup.policy=compact", "yeoul.get.enable=true")
    say(f"sending {count:,} requests, and a delivery of each item on the page")
    requests = generator.requests(count) + [
        reference.Event(**page.new_request("received", sku)) for sku in page.STOCKED
    ]
    producer = cluster.producer(site.requests_topic)
    producer.send(requests)
    producer.close()
    say("starting the reservation service and kappa")
    site.java("reservations", "streams", "Reservations", "reservations", site.requests_topic, site.events_topic)
    site.java("kappa", "streams", "Kappa", "kappa", site.events_topic, stock, 1, "--without-sink")
    compare(
        site, [request for request in requests if request.warehouse == page.WAREHOUSE and request.sku in page.STOCKED]
    )
    port = free_port()
    site.supervisor.start("the stock page", [sys.executable, page.__file__, port, cluster.http_url]).wait_until(
        lambda: listens(port)
    )
    print(greeting(cluster, port), flush=True)
    while True:
        site.supervisor.check()
        time.sleep(0.5)


def compare(site, requests):
    """Waits until the lookups include these requests. Their quantities must then equal the reference."""
    items = {}

    def progress():
        for sku in page.STOCKED:
            items[sku] = page.look_up(site.cluster.http_url, sku)
        return sum(item.get("events", 0) for item in items.values())

    site.wait_for_events("the page", len(requests), progress)
    if reasons := [item["reason"] for item in items.values() if "reason" in item]:
        raise Failure(f"a lookup failed: {reasons[0]}")
    expected = [line for line in reference.answers(reference.decisions(requests)) if line.startswith("available ")]
    quantities = [(page.key_of(sku), item.get("quantity")) for sku, item in items.items()]
    require_same("the page", as_lines(quantities), expected)


def greeting(cluster, port):
    yeoul = shlex.quote(str(cluster.yeoul))
    flags = shlex.join(cluster.flags)
    return f"""
The stock page is ready: http://127.0.0.1:{port}
Console: {cluster.http_url}

Sell one {SHOWN_SKU} with its button, or in another terminal:
  echo '{json.dumps(page.new_request("ordered", SHOWN_SKU))}' | {yeoul} produce requests --key {SHOWN_SKU} {flags}

Read its stock:
  {yeoul} get stock '{page.key_of(SHOWN_SKU)}' {flags}
  curl '{page.value_url(cluster.http_url, SHOWN_SKU)}'

Stop with Ctrl-C. This deletes {cluster.supervisor.folder}"""
