"""What all hostile clients need."""

import pytest

from tests.harness.open_files import raised_file_limit


@pytest.fixture(scope="package", autouse=True)
def many_open_files():
    """The tests open thousands of connections."""
    with raised_file_limit():
        yield
