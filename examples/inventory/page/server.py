"""A stock page without a database. It stores nothing: each number is a lookup in the broker.

server.py PORT BROKER_URL
"""

import contextlib
import http.client
import json
import re
import sys
import time
import urllib.error
import urllib.parse
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

WAREHOUSE = "seoul"
STOCKED = [f"sku-{number:02}" for number in range(1, 8)]
# A lookup cannot list keys, so the page knows its items. The last one has no event yet.
SKUS = [*STOCKED, "sku-21"]
QUANTITIES = {"ordered": 1, "received": 10}
# The broker explains a failed lookup after 5 seconds.
TIMEOUT_SECONDS = 6
OWN_HOST = re.compile(r"(localhost|127\.0\.0\.1|\[::1])(:\d+)?", re.IGNORECASE)
WITHOUT_PROXY = urllib.request.build_opener(urllib.request.ProxyHandler({}))


class Unavailable(Exception):
    """The broker gave an error, or no answer."""


def call(url, body=None):
    request = urllib.request.Request(url, body and json.dumps(body).encode(), {"Content-Type": "application/json"})
    try:
        with WITHOUT_PROXY.open(request, timeout=TIMEOUT_SECONDS) as response:
            return json.load(response)
    except urllib.error.HTTPError as error:
        with error, contextlib.suppress(OSError, ValueError, KeyError):
            raise Unavailable(json.load(error)["message"]) from None
        raise Unavailable(error) from None
    except (OSError, http.client.HTTPException) as error:
        raise Unavailable(f"The broker does not answer: {error}") from None


def key_of(sku):
    return f"available {WAREHOUSE}/{sku}"


def value_url(broker, sku):
    return f"{broker}/api/v1/topics/stock/value?key={urllib.parse.quote(key_of(sku))}"


def look_up(broker, sku):
    """Only status 200 says anything about the key. An error, also 404, never means "no stock"."""
    try:
        answer = call(value_url(broker, sku))
    except Unavailable as error:
        return {"state": "unavailable", "reason": str(error)}
    if not answer["found"]:
        return {"state": "pending" if answer["pending"] else "absent"}
    try:
        value = json.loads(answer["value"]["text"])
        return {
            "state": "pending" if answer["pending"] else "found",
            "quantity": value["quantity"],
            "events": value["events"],
        }
    except (ValueError, KeyError, TypeError):
        return {"state": "unavailable", "reason": f"The value of {key_of(sku)} is not an answer of the kappa job."}


def new_request(kind, sku):
    now_ms = time.time_ns() // 1_000_000
    return {
        "id": now_ms,
        "happened": now_ms // 1000,
        "kind": kind,
        "warehouse": WAREHOUSE,
        "sku": sku,
        "quantity": QUANTITIES[kind],
    }


class Handler(BaseHTTPRequestHandler):
    def parse_request(self):
        """Another web site can reach this port through a name of its own (DNS rebinding). Its requests carry that name."""
        if not super().parse_request():
            return False
        host = self.headers.get("Host", "")
        if not OWN_HOST.fullmatch(host) or self.headers.get("Origin") not in (None, f"http://{host}"):
            self.reply(403, f"The page has no login, so open it at http://127.0.0.1:{self.server.server_port}.")
            return False
        return True

    def do_GET(self):
        if self.path == "/stock":
            with ThreadPoolExecutor(len(SKUS)) as pool:
                items = pool.map(lambda sku: look_up(self.server.broker, sku), SKUS)
            self.reply(200, json.dumps(dict(zip(SKUS, items, strict=True))), "application/json")
        elif self.path == "/":
            self.reply(200, Path(__file__).with_name("index.html").read_text("utf-8"), "text/html")
        else:
            self.reply(404, "The page is at /.")

    def do_POST(self):
        """Does not check the stock, because two buyers can see the same last item. The reservation service decides."""
        kind, _, sku = self.path[1:].partition("/")
        if self.headers.get("Sec-Fetch-Site", "same-origin") != "same-origin":
            return self.reply(403, "Other web sites cannot send requests.")
        if kind not in QUANTITIES or sku not in SKUS:
            return self.reply(404, "Use /ordered/SKU or /received/SKU, with an item of the page.")
        try:
            call(
                f"{self.server.broker}/api/v1/topics/requests/messages",
                {"key": sku, "value": json.dumps(new_request(kind, sku))},
            )
        except Unavailable as error:
            return self.reply(503, str(error))
        return self.reply(202, "The broker has the request.")

    def reply(self, status, text, content_type="text/plain"):
        with contextlib.suppress(ConnectionError):  # the visitor has left
            self.send_response_only(status)
            self.send_header("Content-Type", f"{content_type}; charset=utf-8")
            self.send_header("Cache-Control", "no-store")
            self.end_headers()
            self.wfile.write(text.encode())


if __name__ == "__main__":
    server = ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Handler)
    server.broker = sys.argv[2]
    server.serve_forever()
