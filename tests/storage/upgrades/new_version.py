"""Writes the files on which later versions must continue. pytest collects this file only with `--store=COMMIT`."""

import re

from tests.storage.upgrades import archives, shop


def test_the_program_writes_the_files_of_its_version(pytestconfig):
    version = pytestconfig.getoption("store")
    assert re.fullmatch("[0-9a-f]{8}", version), "name the sample by the first 8 digits of its commit"
    assert version not in archives.VERSIONS, "a stored sample is never replaced"

    archives.store(version)
    shop.store(version)
