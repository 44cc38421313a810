"""Keeps the compiled clients, because Cargo and Go compile them again in a new clone."""

import hashlib
import os
import tempfile
from collections.abc import Callable, Iterable
from pathlib import Path

from tests.runner.build_folder import CACHE

HOME = CACHE / "clients"


def built(name: str, sources: Iterable[Path], build: Callable[[Path], object]) -> Path:
    """The path of a program. `build(path)` writes it, once for each content of the files `sources`."""
    digest = hashlib.sha256(b"".join(source.read_bytes() for source in sorted(sources))).hexdigest()[:16]
    program = HOME / f"{name}-{digest}"
    if not program.exists():
        HOME.mkdir(exist_ok=True)
        with tempfile.TemporaryDirectory(dir=HOME) as work:
            build(Path(work) / name)
            os.rename(Path(work) / name, program)
    return program
