"""The commands and the Python cells of docs/how-to/analyze/lake.md work as they are written."""

import re
import subprocess

import duckdb
import pytest

from tests.harness.broker import REPOSITORY, Broker, yeoul_binary
from tests.harness.lakes import PATIENCE_SECONDS, Lake, load_extension

pytestmark = pytest.mark.nightly

PAGE = (REPOSITORY / "docs/how-to/analyze/lake.md").read_text()


def blocks(language):
    return re.findall(rf"```{language}\n(.*?)```", PAGE, re.DOTALL)


@pytest.fixture
def broker(tmp_path):
    with Broker(tmp_path, "yeoul") as broker:
        yield broker


@pytest.fixture
def pyplot(monkeypatch):
    monkeypatch.setenv("MPLBACKEND", "agg")
    from matplotlib import pyplot

    yield pyplot
    pyplot.close("all")


@pytest.fixture
def default_connection():
    """The cells attach the catalog to the global connection of DuckDB."""
    yield
    duckdb.set_default_connection(duckdb.connect())


@pytest.mark.usefixtures("default_connection")
def test_the_page_leads_from_a_topic_to_a_chart(broker, pyplot):
    """The tests have no access to DuckDB's repository, so the extensions come from their Python packages."""
    script = blocks("sh")[0].removesuffix("yeoul lake\n")
    function = f'set -e; yeoul() {{ "{yeoul_binary()}" "$@" --bootstrap-server {broker.bootstrap}; }}\n'
    subprocess.run(["bash", "-c", function + script], check=True, capture_output=True, timeout=PATIENCE_SECONDS)
    for name in ("httpfs", "avro", "iceberg"):
        duckdb.execute(load_extension(name))

    with Lake(broker) as lake:
        chart, scan = (block.replace("http://127.0.0.1:8181", lake.url) for block in blocks("python"))
        cells = {}
        exec(chart, cells)
        assert cells["delays"].values.tolist() == [["UA", -1], ["AA", 11]]

        subprocess.run(
            ["bash", "-c", function + """echo '{"carrier": "KE", "dep_delay": 20}' | yeoul produce --topic flights"""],
            check=True,
        )
        exec(chart, cells)
        assert [bar.get_width() for bar in pyplot.gca().patches] == [-1, 11, 20]

        exec(scan, cells)
        assert sorted(cells["late"]["carrier"]) == ["AA", "KE"]

        directory = blocks("sql")[0].replace("/home/you/.local/share/yeoul-lake", lake.location)
        assert len(duckdb.sql(directory).fetchall()) == 4, "the directory lacks rows"
