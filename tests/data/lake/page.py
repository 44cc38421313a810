"""The commands and the Python cells of docs/how-to/analyze/lake.md work as they are written."""

import os
import re
import subprocess

import duckdb

from tests.data.lake.lakes import PATIENCE_SECONDS, Lake, load_extension
from tests.harness.broker import REPOSITORY, yeoul_binary
from tests.harness.checks import check, same

PAGE = (REPOSITORY / "docs/how-to/analyze/lake.md").read_text()


def blocks(language):
    return re.findall(rf"```{language}\n(.*?)```", PAGE, re.DOTALL)


def notebook(broker):
    """The tests have no access to DuckDB's repository, so the extensions come from their Python packages."""
    os.environ["MPLBACKEND"] = "agg"
    script = blocks("sh")[0].removesuffix("yeoul lake\n")
    function = f'set -e; yeoul() {{ "{yeoul_binary()}" "$@" --bootstrap-server {broker.bootstrap}; }}\n'
    subprocess.run(["bash", "-c", function + script], check=True, capture_output=True, timeout=PATIENCE_SECONDS)
    for name in ("httpfs", "avro", "iceberg"):
        duckdb.execute(load_extension(name))
    with Lake(broker) as lake:
        chart, scan = (block.replace("http://127.0.0.1:8181", lake.url) for block in blocks("python"))
        cells = {}
        exec(chart, cells)
        same(cells["delays"].values.tolist(), [["UA", -1], ["AA", 11]])
        subprocess.run(
            ["bash", "-c", function + """echo '{"carrier": "KE", "dep_delay": 20}' | yeoul produce --topic flights"""],
            check=True,
        )
        exec(chart, cells)
        from matplotlib import pyplot

        same([bar.get_width() for bar in pyplot.gca().patches], [-1, 11, 20])
        exec(scan, cells)
        same(sorted(cells["late"]["carrier"]), ["AA", "KE"])
        directory = blocks("sql")[0].replace("/home/you/.local/share/yeoul-lake", lake.location)
        check(len(duckdb.sql(directory).fetchall()) == 4, "the directory lacks rows")
