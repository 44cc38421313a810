"""A DuckDB session: `query.py CATALOG TABLE`. Each line of input has the parameters of answers.sql as JSON, and gets one line of rows."""

import importlib.resources
import json
import sys
import tempfile
from pathlib import Path

import duckdb


def connect(catalog):
    """The extensions come from their Python packages, so DuckDB downloads nothing."""
    session = duckdb.connect(
        config={"autoinstall_known_extensions": False, "temp_directory": f"{tempfile.gettempdir()}/duckdb"}
    )
    for name in ("httpfs", "avro", "iceberg"):
        session.load_extension(
            str(next(importlib.resources.files(f"duckdb_extension_{name}").rglob("*.duckdb_extension")))
        )
    session.execute("set enable_progress_bar = false")
    session.execute(f"attach 'yeoul' as lake (type iceberg, endpoint '{catalog}', authorization_type 'none')")
    return session


def answers(session, table, parameters):
    """The catalog commits the newest records before it returns the table."""
    query = Path(__file__).with_name("answers.sql").read_text().replace("lake.topics.inventory", table)
    try:
        return session.execute(query, parameters).fetchall()
    except duckdb.BinderException:
        if "sku" in session.sql(f"from {table}").columns:
            raise
        return [("events read", 0)]  # the table gets its columns with the first event


if __name__ == "__main__":
    session = connect(sys.argv[1])
    for line in sys.stdin:
        print(json.dumps(answers(session, f'lake.topics."{sys.argv[2]}"', json.loads(line))), flush=True)
