"""Runs tests at the same time, because most tests of this suite wait for seconds and need little CPU time."""

from concurrent.futures import ThreadPoolExecutor

import pytest


@pytest.fixture(scope="module")
def side_by_side(request, broker):
    """Starts each selected test of the module that uses this fixture, in a thread. Returns {test: future}.

    Such a test gets the module's `broker` and its parameters, and no other fixture.
    """
    tests = [test for test in request.session.items if test.path == request.path]
    tests = [test for test in tests if "side_by_side" in test.fixturenames]

    def run(test):
        parameters = test.callspec.params if hasattr(test, "callspec") else {}
        test.function(broker, **parameters)

    with ThreadPoolExecutor(len(tests)) as pool:
        yield {test: pool.submit(run, test) for test in tests}


@pytest.hookimpl(tryfirst=True)
def pytest_pyfunc_call(pyfuncitem):
    """Instead of calling a test that already runs in a thread, pytest waits for its result."""
    if futures := pyfuncitem.funcargs.get("side_by_side"):
        futures[pyfuncitem].result()
        return True
    return None
