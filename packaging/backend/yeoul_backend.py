"""The build backend (PEP 517) of `pip install .`. Maturin builds only one package, so its wheel would lack the lake."""

import shutil
import subprocess
import tempfile
from pathlib import Path


class UnsupportedOperation(Exception):
    """Tells a frontend to build the wheel directly from the source tree."""


def build_wheel(wheel_directory: str, config_settings: object = None, metadata_directory: str | None = None) -> str:
    """Compiles both programs, packs them into `wheel_directory`, and returns the name of the wheel."""
    with tempfile.TemporaryDirectory() as work:
        subprocess.run(["packaging/install", "--root", work], check=True)
        subprocess.run(["packaging/pack-wheel", Path(work, "bin/yeoul"), work], check=True)

        (wheel,) = Path(work).glob("*.whl")
        shutil.move(wheel, Path(wheel_directory, wheel.name))
        return wheel.name


def build_sdist(sdist_directory: str, config_settings: object = None) -> str:
    raise UnsupportedOperation("Yeoul has no source distribution. Build a wheel from the repository instead")
