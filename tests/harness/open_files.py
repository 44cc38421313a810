"""Lets a test open thousands of connections."""

import contextlib
import resource
from collections.abc import Iterator


@contextlib.contextmanager
def raised_file_limit() -> Iterator[int]:
    """Raises this process's limit of open files as far as it may, and provides the new limit."""
    usual, highest = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (highest, highest))
    try:
        yield highest
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, (usual, highest))
