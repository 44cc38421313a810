"""The generated reports agree with the results. These tests run each check that has not run yet."""

import pytest

from tests.compatibility.clients import operators, page, scenario, together, tools, transactional
from tests.compatibility.clients.lab import CLIENTS, checks_in, running_lab
from tests.harness import tools_page


def calls_of_tools(lab):
    """Fails unless all checks of Kafka's tools pass."""
    failed = [check.__name__ for check in checks_in(tools, operators) if lab.run_with_tools(check).exception()]
    assert not failed, "the report needs these checks"
    return lab.tools.jvm.called


def about(lab, client_name):
    """The first sentence of the adapter's docstring, and the version."""
    sentence = CLIENTS[client_name].__doc__.splitlines()[0].split(". ")[0].rstrip(".")
    return f"{sentence}, {lab.client(client_name).version}"


def results_of(lab):
    told = {lab.client(name).name: about(lab, name) for name in CLIENTS}
    outcomes = {client: {} for client in told}
    for check in checks_in(scenario, transactional, together):
        results = lab.run(check, [name for name in CLIENTS if not check.obstacle(name)])
        for name in CLIENTS:
            outcome = check.obstacle(name) or (page.FAILED if results[name].exception() else page.PASSED)
            outcomes[lab.client(name).name][check.title] = outcome

    # The table of API versions has a column for the tools.
    calls_of_tools(lab)
    return page.Results(told, outcomes, lab.proxy.used)


def failures(results):
    return [
        f"{client}: {title}"
        for client, outcomes in results.outcomes.items()
        for title, outcome in outcomes.items()
        if outcome == page.FAILED
    ]


def test_the_report_of_clients_is_up_to_date(lab, request, tmp_path):
    results = results_of(lab)

    if request.config.getoption("page"):
        with running_lab(tmp_path, "apache-kafka") as kafka_lab:
            with_kafka = results_of(kafka_lab)
        page.write(results, with_kafka)
        assert not failures(with_kafka)

    assert not failures(results)
    is_fresh = page.is_fresh(lab.broker.kind, results)
    assert is_fresh, "docs/reference/reports/clients.md is out of date. Update it with: tests/run clients --page"


@pytest.mark.area("kafka-tools")
def test_the_report_of_tools_is_up_to_date(lab, request):
    calls = calls_of_tools(lab)

    if request.config.getoption("page"):
        tools_page.write("clients", calls)

    print(tools_page.compare("clients", calls))
