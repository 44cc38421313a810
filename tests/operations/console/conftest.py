"""What all brokers of this suite need."""

import os
import sys
from pathlib import Path

import pytest


@pytest.fixture(scope="package", autouse=True)
def duckdb_in_the_path():
    """The brokers find DuckDB among the programs of the Python packages."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("PATH", f"{os.environ['PATH']}:{Path(sys.executable).parent}")
        yield
