"""The HTTP API and the page of shop.py. It checks each request, and stores nothing.

server.py PORT BROKER_URL HOLD_SECONDS
"""

import contextlib
import json
import re
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from shop import SKUS, WAREHOUSES, Invalid, Shop, Unavailable

NAME = "[A-Za-z0-9_-]{1,64}"
WAREHOUSE = f"(?:{'|'.join(WAREHOUSES)})"
# A put has up to 100 keys, and the order is one of them.
ITEMS_MAX = 99
QUANTITY_MAX = 1_000_000
BODY_BYTES_MAX = 16 * 1024
NEW_STATES = {"pay": "paid", "cancel": "cancelled"}
OWN_HOST = re.compile(r"(localhost|127\.0\.0\.1|\[::1])(:\d+)?", re.IGNORECASE)


def parse_id(text):
    if not re.fullmatch(NAME, text):
        raise Invalid("The id needs 1 to 64 ASCII letters, digits, `-` and `_`.")
    return text


def parse_items(body):
    """Returns {WAREHOUSE/SKU: quantity}."""
    try:
        fields = json.loads(body)
    except ValueError, RecursionError:
        fields = None
    if not isinstance(fields, dict):
        raise Invalid('Send a JSON object such as {"items": {"seoul/sku-07": 1}}.')
    if unknown := fields.keys() - {"items"}:
        raise Invalid(f"The field `{min(unknown)}` is unknown. Send only `items`.")

    items = fields.get("items")
    if not isinstance(items, dict) or not 1 <= len(items) <= ITEMS_MAX:
        raise Invalid(f"`items` must map 1 to {ITEMS_MAX} items to their quantities.")
    for item, quantity in items.items():
        if not re.fullmatch(f"{WAREHOUSE}/{NAME}", item):
            raise Invalid(f"`items.{item}` must be {'/SKU or '.join(WAREHOUSES)}/SKU. An SKU has the form of an id.")
        if type(quantity) is not int or not 1 <= quantity <= QUANTITY_MAX:
            raise Invalid(f"`items.{item}` must be a whole number from 1 to {QUANTITY_MAX}.")
    return items


class Handler(BaseHTTPRequestHandler):
    def parse_request(self):
        """Another web site can reach this port through a name of its own (DNS rebinding). Its requests carry that name."""
        if not super().parse_request():
            return False
        host = self.headers.get("Host", "")
        if not OWN_HOST.fullmatch(host) or self.headers.get("Origin") not in (None, f"http://{host}"):
            self.fail(403, f"The page has no login, so open it at http://127.0.0.1:{self.server.server_port}.")
            return False
        return True

    def do_GET(self):
        try:
            if self.path == "/":
                return self.reply(200, Path(__file__).with_name("index.html").read_text("utf-8"), "text/html")
            if found := re.fullmatch(f"/stock/({WAREHOUSE})", self.path):
                values = self.server.shop.get([f"item/{found[1]}/{sku}" for sku in SKUS], patience_seconds=0)
                return self.reply(200, json.dumps(dict(zip(SKUS, values, strict=True))))
            if found := re.fullmatch(f"/history/({WAREHOUSE}/{NAME})", self.path):
                return self.reply(200, json.dumps(self.server.shop.history(found[1])))
        except Unavailable as error:
            return self.fail(503, str(error))
        return self.fail(404, "Use /, /stock/WAREHOUSE or /history/WAREHOUSE/SKU.")

    def do_POST(self):
        if self.headers.get("Sec-Fetch-Site", "same-origin") != "same-origin":
            return self.fail(403, "Other web sites cannot send requests.")
        length = self.headers.get("Content-Length", "0")
        if not re.fullmatch("[0-9]{1,9}", length) or int(length) > BODY_BYTES_MAX:
            return self.fail(413, f"The body must have at most {BODY_BYTES_MAX} bytes.")
        body = self.rfile.read(int(length))

        try:
            if found := re.fullmatch("/(orders|deliveries)/([^/]*)", self.path):
                return self.create(found[1], parse_id(found[2]), parse_items(body))
            if found := re.fullmatch("/orders/([^/]*)/(pay|cancel)", self.path):
                return self.change(parse_id(found[1]), NEW_STATES[found[2]])
        except Invalid as error:
            return self.fail(400, str(error))
        except Unavailable as error:
            return self.fail(503, f"Repeat the request with the same id. {error}")
        return self.fail(404, "Use /orders/ID, /orders/ID/pay, /orders/ID/cancel or /deliveries/ID.")

    def create(self, kind, name, items):
        shop = self.server.shop
        stored = shop.order(name, items, self.server.hold_seconds) if kind == "orders" else shop.deliver(name, items)
        if not stored or stored["items"] != items:
            raise Invalid(f"The id `{name}` belongs to a deleted order, or has other `items`.")
        self.reply(200 if stored["state"] in ("held", "paid", "received") else 409, json.dumps(stored))

    def change(self, order_id, state):
        if order := self.server.shop.change(order_id, state):
            self.reply(200 if order["state"] == state else 409, json.dumps(order))
        else:
            self.fail(404, f"The order `{order_id}` does not exist.")

    def fail(self, status, message):
        self.reply(status, json.dumps({"error": message}))

    def reply(self, status, text, content_type="application/json"):
        with contextlib.suppress(ConnectionError):  # the visitor has left
            self.send_response_only(status)
            self.send_header("Content-Type", f"{content_type}; charset=utf-8")
            self.send_header("Cache-Control", "no-store")
            self.end_headers()
            self.wfile.write(f"{text}\n".encode())


class Server(ThreadingHTTPServer):
    # With the default of 5, a rush of buyers would lose connections.
    request_queue_size = 128


if __name__ == "__main__":
    server = Server(("127.0.0.1", int(sys.argv[1])), Handler)
    server.shop = Shop(sys.argv[2])
    server.hold_seconds = int(sys.argv[3])
    server.serve_forever()
