"""With `--store=COMMIT`, the suite writes the files of a version instead of running its other tests."""


def pytest_addoption(parser):
    parser.addoption("--store", metavar="COMMIT", help="keep the files of the program YEOUL for later upgrades")


def pytest_ignore_collect(collection_path, config):
    is_writer = collection_path.name == "new_version.py"
    if is_writer != bool(config.getoption("store")):
        return True
    return None
