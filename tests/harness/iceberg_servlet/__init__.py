"""Apache Iceberg's own REST servlet. It keeps the metadata in memory, and checks no login."""

import hashlib
import http.client
import json
import subprocess
from pathlib import Path
from typing import TYPE_CHECKING, Any

from duckdb import DuckDBPyConnection

from tests.harness.broker import Runner
from tests.harness.checks import check, wait_until
from tests.harness.lakes import PATIENCE_SECONDS, duckdb_with_iceberg
from tests.harness.logs import spawn_logged
from tests.harness.object_stores import cache
from tests.harness.ports import reserve_port

if TYPE_CHECKING:
    from pyiceberg.catalog.rest import RestCatalog
    from pyiceberg.table import Table

POM, SOURCE = (Path(__file__).with_name(name) for name in ("pom.xml", "RestCatalog.java"))


def class_path() -> str:
    """Downloads and compiles once."""
    folder = cache() / "iceberg" / f"servlet-{hashlib.sha256(POM.read_bytes() + SOURCE.read_bytes()).hexdigest()[:12]}"
    if not (folder / "RestCatalog.class").exists():
        subprocess.run(
            ["mvn", "-q", "-B", "-f", POM, "dependency:copy-dependencies", f"-DoutputDirectory={folder}"], check=True
        )
        subprocess.run(["javac", "-proc:none", "-cp", f"{folder}/*", "-d", folder, SOURCE], check=True)
    return f"{folder}:{folder}/*"


class Servlet(Runner):
    """Pass `url` to `yeoul lake --catalog`. The tables are in the namespace `topics`."""

    def __init__(self, home: Path | str, host: str = "127.0.0.1") -> None:
        port, self.log = reserve_port(), Path(home, "servlet.log")
        self.address, self.url = (host, port), f"http://{host}:{port}"
        command = [
            "java",
            "-XX:TieredStopAtLevel=1",
            "-XX:+UseSerialGC",
            "-cp",
            class_path(),
            "RestCatalog",
            host,
            str(port),
            f"{home}/warehouse",
        ]
        self.process = spawn_logged(command, self.log, stdin=subprocess.PIPE)
        wait_until(self.answers, PATIENCE_SECONDS, "the servlet responds", pause=0.1)

    def answers(self) -> bool:
        """Whether the servlet responds. Fails if the process has ended."""
        check(self.process.poll() is None, f"the servlet exited: {self.last_words()}")
        try:
            return self.send("GET", "/v1/config")[0] == 200
        except OSError:
            return False

    def last_words(self) -> str:
        """The end of the log."""
        return self.log.read_text(errors="replace")[-3000:]

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    stop = kill

    def send(self, method: str, path: str, body: str | bytes | None = None) -> tuple[int, bytes]:
        """Returns the status and the body."""
        connection = http.client.HTTPConnection(*self.address, timeout=PATIENCE_SECONDS)
        connection.request(method, path, body, {"Content-Type": "application/json", "Connection": "close"})
        with connection.getresponse() as response:
            return response.status, response.read()

    def metadata(self, table: str) -> dict[str, Any] | None:
        """`None` if the table does not exist."""
        return json.loads(self.send("GET", f"/v1/namespaces/topics/tables/{table}")[1]).get("metadata")

    def duckdb(self) -> DuckDBPyConnection:
        """A DuckDB connection with the catalog as `lake`."""
        # After a commit during a query, DuckDB would look for a metadata file, which this catalog does not write.
        connection = duckdb_with_iceberg().execute("set iceberg_use_metadata_log = false")
        return connection.execute(f"attach '' as lake (type iceberg, endpoint '{self.url}', authorization_type 'none')")

    def catalog(self, **properties: Any) -> "RestCatalog":
        """PyIceberg's client of the servlet."""
        from pyiceberg.catalog.rest import RestCatalog

        return RestCatalog("external", uri=self.url, **properties)

    def pyiceberg(self, table: str, **properties: Any) -> "Table":
        """Loads a table with PyIceberg."""
        return self.catalog(**properties).load_table(("topics", table))
