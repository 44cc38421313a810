"""A bucket in memory, for the rules of S3 that SeaweedFS lacks. It checks no signature, and has no uploads in parts."""

import hashlib
import re
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs, unquote, urlsplit
from xml.sax.saxutils import escape

LOCKED = "Content-MD5 OR x-amz-checksum- HTTP header is required for Put Object requests with Object Lock parameters"


class MockBucket(ThreadingHTTPServer):
    """The bucket `s3://mock`. It runs until the end of the `with` block. `versioning` is None, Enabled or Suspended."""

    def __init__(self, versioning: str | None = None, is_locked: bool = False, ignores_conditions: bool = False):
        super().__init__(("127.0.0.1", 0), Handler)
        self.versioning, self.is_locked, self.ignores_conditions = versioning, is_locked, ignores_conditions
        self.objects: dict[str, bytes] = {}
        self.lock = threading.Lock()
        self.environment = {
            "AWS_ACCESS_KEY_ID": "mock-id",
            "AWS_SECRET_ACCESS_KEY": "mock-secret",
            "AWS_REGION": "us-east-1",
            "AWS_ENDPOINT": f"http://127.0.0.1:{self.server_port}",
            "AWS_ALLOW_HTTP": "true",
        }
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def __exit__(self, *_: object) -> None:
        self.shutdown()
        self.server_close()

    def properties(self) -> dict[str, str]:
        """The settings of a broker whose store is in this bucket."""
        options = {f"rsm.config.{name[4:].lower().replace('_', '.')}": it for name, it in self.environment.items()}
        return options | {"rsm.config.url": "s3://mock/tier", "remote.log.storage.system.enable": "true"}


class Handler(BaseHTTPRequestHandler):
    server: MockBucket

    def log_message(self, *_: object) -> None:
        pass

    def serve(self) -> None:
        url = urlsplit(self.path)
        key = unquote(url.path).removeprefix("/mock").removeprefix("/")
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        with self.server.lock:
            if self.command == "PUT":
                self.put(key, body)
            elif self.command == "POST":
                self.delete(re.findall("<Key>(.*?)</Key>", body.decode()))
            elif key:
                self.get(key)
            else:
                self.list({name: values[0] for name, values in parse_qs(url.query).items()})

    do_GET = do_HEAD = do_POST = do_PUT = serve  # noqa: N815

    def answer(self, status: int, body: bytes, headers: dict[str, str] | None = None) -> None:
        self.send_response(status)
        for name, value in {"Content-Length": str(len(body)), **(headers or {})}.items():
            self.send_header(name, value)
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)

    def refuse(self, status: int, code: str, message: str = "") -> None:
        self.answer(status, f"<Error><Code>{code}</Code><Message>{message}</Message></Error>".encode())

    def describe(self, content: bytes) -> dict[str, str]:
        headers = {"ETag": f'"{hashlib.md5(content).hexdigest()}"', "Last-Modified": "Thu, 01 Jan 2026 00:00:00 GMT"}
        if self.server.versioning == "Enabled":
            headers["x-amz-version-id"] = "version"
        elif self.server.versioning == "Suspended" and self.command != "PUT":
            headers["x-amz-version-id"] = "null"
        return headers

    def put(self, key: str, body: bytes) -> None:
        if self.server.is_locked and "x-amz-checksum-sha256" not in self.headers:
            return self.refuse(400, "InvalidRequest", LOCKED)
        if "If-None-Match" in self.headers and key in self.server.objects and not self.server.ignores_conditions:
            return self.refuse(412, "PreconditionFailed")
        self.server.objects[key] = body
        return self.answer(200, b"", self.describe(body))

    def get(self, key: str) -> None:
        content = self.server.objects.get(key)
        if content is None:
            return self.refuse(404, "NoSuchKey")
        if wanted := re.fullmatch(r"bytes=(\d+)-(\d+)", self.headers.get("Range", "")):
            first, last = int(wanted[1]), min(int(wanted[2]), len(content) - 1)
            headers = self.describe(content) | {"Content-Range": f"bytes {first}-{last}/{len(content)}"}
            return self.answer(206, content[first : last + 1], headers)
        return self.answer(200, content, self.describe(content))

    def delete(self, keys: list[str]) -> None:
        for key in keys:
            self.server.objects.pop(key, None)
        deleted = "".join(f"<Deleted><Key>{key}</Key></Deleted>" for key in keys)
        self.answer(200, f"<DeleteResult>{deleted}</DeleteResult>".encode())

    def list(self, query: dict[str, str]) -> None:
        prefix = query.get("prefix", "")
        files, folders = [], set()
        for key, content in sorted(self.server.objects.items()):
            name, slash, _ = key.removeprefix(prefix).partition("/")
            if not key.startswith(prefix):
                continue
            if slash and "delimiter" in query:
                folders.add(f"<CommonPrefixes><Prefix>{escape(prefix + name)}/</Prefix></CommonPrefixes>")
            else:
                details = f"<Size>{len(content)}</Size><LastModified>2026-01-01T00:00:00Z</LastModified>"
                files.append(f"<Contents><Key>{escape(key)}</Key>{details}</Contents>")
        self.answer(200, f"<ListBucketResult>{''.join(files + sorted(folders))}</ListBucketResult>".encode())
