from collections.abc import Iterator

import pytest

from tests.compatibility.clients.lab import Lab, running_lab
from tests.harness.broker import default_kind


@pytest.fixture(scope="package")
def lab(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    """The broker behind its proxy. It must stop cleanly at the end."""
    kind = "yeoul" if request.config.getoption("page") else default_kind()
    with running_lab(tmp_path_factory.mktemp("clients"), kind, request.session.items) as lab:
        yield lab
