"""Gives the servlet TLS, OAuth, a prefix and faults."""

import base64
import json
import secrets
import ssl
import subprocess
import threading
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

CREDENTIAL = "lake:secret-of-the-client"


class Proxy(ThreadingHTTPServer):
    """`faults` has a list of functions for a table. Each handles one commit with new rows.
    It gets a function that sends the commit, and returns a response, or `None` to close the connection."""

    def __init__(self, servlet, home):
        super().__init__(("127.0.0.1", 0), Handler)
        self.servlet, self.tokens, self.faults, self.is_down = servlet, set(), {}, False
        self.has_route, self.requests = True, []
        self.url, self.certificate = f"https://127.0.0.1:{self.server_port}", home / "proxy.crt"
        subprocess.run(
            "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=catalog -keyout proxy.key -out proxy.crt "
            "-addext subjectAltName=IP:127.0.0.1".split(),
            cwd=home,
            check=True,
            capture_output=True,
        )
        self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.tls.load_cert_chain(self.certificate, home / "proxy.key")
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()

    def finish_request(self, request, address):
        with suppress(OSError), self.tls.wrap_socket(request, server_side=True) as connection:
            super().finish_request(connection, address)

    def new_token(self):
        self.tokens.add(token := f"secret-of-{secrets.token_hex()}")
        return token

    def answer(self, method, path, authorization, body):
        if self.is_down:
            return None
        self.requests.append((method, path, body))
        if (
            path.removeprefix("/branch") == "/v1/oauth/tokens"
            and authorization == f"Basic {base64.b64encode(CREDENTIAL.encode()).decode()}"
        ):
            return 200, json.dumps({"access_token": self.new_token(), "token_type": "bearer"}).encode()
        if authorization.removeprefix("Bearer ") not in self.tokens:
            return 401, json.dumps({"error": {"message": f"{authorization} has expired"}}).encode()
        if path.removeprefix("/branch") == "/v1/config?warehouse=our%20house":
            overrides = {
                **json.loads(self.servlet.send("GET", "/v1/config")[1])["overrides"],
                "prefix": "houses/1",
                "uri": f"{self.url}/",
            }
            return 200, json.dumps({"defaults": {"prefix": "wrong"}, "overrides": overrides}).encode()
        if not (self.has_route and path.startswith("/v1/houses/1/")):
            return 404, b""

        def forward():
            return self.servlet.send(method, path.replace("/houses/1", ""), body)

        table = path.rpartition("/")[2]
        return (
            self.faults[table].pop(0)(forward) if self.faults.get(table) and self.adds_rows(table, body) else forward()
        )

    def adds_rows(self, table, body):
        def rows(snapshots):
            return max((int(snapshot["summary"]["total-records"]) for snapshot in snapshots), default=0)

        return body and rows(it["snapshot"] for it in json.loads(body)["updates"] if "snapshot" in it) > rows(
            self.servlet.metadata(table)["snapshots"]
        )


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        if response := self.server.answer(self.command, self.path, self.headers.get("Authorization", ""), body):
            self.send_response(response[0])
            self.send_header("Content-Length", len(response[1]))
            self.end_headers()
            self.wfile.write(response[1])

    do_POST = do_DELETE = do_GET

    def log_message(self, *_):
        pass
