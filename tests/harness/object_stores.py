"""Servers for object storage, and a link to them that can be slow, hang or refuse connections."""

import base64
import contextlib
import fcntl
import os
import re
import shutil
import socket
import subprocess
import threading
import time
from pathlib import Path

from tests.harness.broker import START_SECONDS_MAX, Runner
from tests.harness.checks import check, wait_until
from tests.harness.ports import reserve_port, reserve_ports

AZURITE_VERSION = "3.35.0"


class Server(Runner):
    """A process with one bucket. `options(address)` returns the settings of a broker, without the prefix `rsm.config.`."""

    def run(self, home, command, environment):
        home.mkdir()
        with open(home / "log", "wb") as log:
            self.process = subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, cwd=home, env=os.environ | environment
            )

        def is_ready():
            check(
                self.process.poll() is None,
                f"{command[0]} exited: {(home / 'log').read_text(errors='replace')[-2000:]}",
            )
            return self.create_bucket()

        with contextlib.ExitStack() as on_failure:
            on_failure.push(self)
            wait_until(is_ready, START_SECONDS_MAX, f"{command[0]} creates the bucket", pause=0.3)
            on_failure.pop_all()


class SeaweedFs(Server):
    """A real S3 server, which checks the signatures of requests. `tests/run` installs it."""

    KEY, SECRET = "yeoul-key-id", "yeoul-bucket-secret"

    def __init__(self, home, bucket, bind="127.0.0.1"):
        names = [f"-{part}.port{kind}" for part in ("s3", "master", "volume", "filer") for kind in ("", ".grpc")]
        ports = reserve_ports(len(names))
        self.bucket, self.url, self.address = bucket, f"s3://{bucket}", f"127.0.0.1:{ports[0]}"
        program = shutil.which("weed", path=f"{cache() / 'seaweedfs' / 'bin'}:{os.environ['PATH']}")
        check(program, "SeaweedFS is missing: `tests/run tiering` installs it")
        command = [
            program,
            "server",
            f"-dir={home}",
            "-ip=127.0.0.1",
            f"-ip.bind={bind}",
            "-s3",
            "-s3.port.iceberg=0",
            "-master.peers=none",
            "-master.telemetry=false",
            "-master.volumeSizeLimitMB=256",
            "-volume.max=64",
            *(f"{name}={port}" for name, port in zip(names, ports)),
        ]
        self.run(home, command, {"AWS_ACCESS_KEY_ID": self.KEY, "AWS_SECRET_ACCESS_KEY": self.SECRET})

    def request(self, method, query="", *flags):
        command = [
            "curl",
            "-sf",
            "--noproxy",
            "*",
            "-m",
            "30",
            "-X",
            method,
            "--aws-sigv4",
            "aws:amz:us-east-1:s3",
            "-u",
            f"{self.KEY}:{self.SECRET}",
            *flags,
            "-H",
            "x-amz-content-sha256: UNSIGNED-PAYLOAD",
            f"http://{self.address}/{self.bucket}{query}",
        ]
        return subprocess.run(command, capture_output=True)

    def create_bucket(self):
        return any(self.request(method).returncode == 0 for method in ("PUT", "GET"))

    def keys(self):
        listing = self.request("GET", "?list-type=2&max-keys=10000").stdout.decode()
        check("<IsTruncated>false" in listing, f"the listing is incomplete: {listing[:500]}")
        return re.findall("<Key>(.*?)</Key>", listing)

    def read(self, key):
        return self.request("GET", f"/{key}").stdout

    def options(self, address):
        return {
            "endpoint": f"http://{address}",
            "allow.http": "true",
            "region": "us-east-1",
            "access.key.id": self.KEY,
            "secret.access.key": self.SECRET,
        }

    def files(self):
        from pyarrow.fs import S3FileSystem

        return S3FileSystem(
            access_key=self.KEY,
            secret_key=self.SECRET,
            endpoint_override=self.address,
            scheme="http",
            region="us-east-1",
        )


def install_azurite():
    """Returns the program. Suites can run side by side, and two runs of npm damage each other's files."""
    folder = cache() / f"azurite-{AZURITE_VERSION}"
    program = folder / "node_modules" / ".bin" / "azurite-blob"
    with open(cache() / "azurite.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not program.exists():
            subprocess.run(
                ["npm", "install", "--silent", "--ignore-scripts", "--prefix", folder, f"azurite@{AZURITE_VERSION}"],
                check=True,
            )
    return program


class Azurite(Server):
    """Microsoft's emulator of Azure's blob storage. npm downloads it once."""

    ACCOUNT, SECRET = "yeoul", base64.b64encode(b"yeoul-container-secret").decode()

    def __init__(self, home, bucket):
        port = reserve_port()
        self.bucket, self.url, self.address = bucket, f"az://{bucket}", f"127.0.0.1:{port}"
        command = [
            install_azurite(),
            "--blobPort",
            str(port),
            "--location",
            home,
            "--disableTelemetry",
            "--skipApiVersionCheck",
        ]
        self.run(home, command, {"AZURITE_ACCOUNTS": f"{self.ACCOUNT}:{self.SECRET}"})

    def create_bucket(self):
        try:
            self.files().create_dir(self.bucket)
            return True
        except OSError:
            return False

    def keys(self):
        from pyarrow.fs import FileSelector

        return [
            it.path.partition("/")[2]
            for it in self.files().get_file_info(FileSelector(self.bucket, recursive=True))
            if it.is_file
        ]

    def options(self, address):
        return {
            "endpoint": f"http://{address}/{self.ACCOUNT}",
            "allow.http": "true",
            "account.name": self.ACCOUNT,
            "account.key": self.SECRET,
        }

    def files(self):
        from pyarrow.fs import AzureFileSystem

        return AzureFileSystem(
            self.ACCOUNT,
            account_key=self.SECRET,
            blob_storage_authority=self.address,
            dfs_storage_authority=self.address,
            blob_storage_scheme="http",
            dfs_storage_scheme="http",
        )


def cache():
    return Path(os.environ.get("YEOUL_CACHE", Path.home() / ".cache" / "yeoul"))


class Link:
    """Forwards HTTP requests to a server. Each request waits `delay_seconds`. `requests` has the first line of each."""

    def __init__(self, server, host="127.0.0.1"):
        self.target = ("127.0.0.1", int(server.address.partition(":")[2]))
        self.delay_seconds, self.is_down, self.requests, self.flowing = 0, False, [], threading.Event()
        self.flowing.set()
        self.hanging_text = ""
        self.listener = socket.create_server((host, 0))
        self.address = f"{host}:{self.listener.getsockname()[1]}"
        threading.Thread(target=self.accept, daemon=True).start()

    @contextlib.contextmanager
    def hanging(self, text=""):
        """The server receives the requests with this text only after the block, even if their client has left."""
        self.hanging_text = text
        self.flowing.clear()
        try:
            yield
        finally:
            self.flowing.set()

    def accept(self):
        with contextlib.suppress(OSError):
            while True:
                client, server = self.listener.accept()[0], socket.create_connection(self.target)
                for arguments in ((client, server, self.admit), (server, client, bool)):
                    threading.Thread(target=forward, args=arguments, daemon=True).start()

    def admit(self, data):
        if line := re.match(rb"([A-Z]+ /\S*) HTTP/1.1\r\n", data):
            self.requests.append(line[1].decode())
            time.sleep(self.delay_seconds)
            if self.hanging_text in line[1].decode():
                self.flowing.wait()
        return not self.is_down


def forward(source, target, admit):
    buffer = memoryview(bytearray(1 << 20))
    with contextlib.suppress(OSError):
        target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while (data := buffer[: source.recv_into(buffer)]) and admit(data):
            target.sendall(data)
    with contextlib.suppress(OSError):
        target.shutdown(socket.SHUT_WR)
