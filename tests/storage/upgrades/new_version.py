"""Writes the files on which later versions must continue. pytest collects this file only with `--store=VERSION`."""

from tests.storage.upgrades import archives, shop


def test_the_program_writes_the_files_of_its_version(pytestconfig):
    version = pytestconfig.getoption("store")

    archives.store(version)
    shop.store(version)
