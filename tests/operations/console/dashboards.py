"""The Grafana dashboard and the alert rules of examples/monitoring match the metrics of a real broker."""

import json
import re
import shlex
import subprocess
import urllib.parse
import urllib.request
from collections import defaultdict
from contextlib import closing, contextmanager
from pathlib import Path

import pytest
from confluent_kafka import Consumer, Producer
from prometheus_client.openmetrics.parser import text_string_to_metric_families

from tests.harness.broker import REPOSITORY, Broker
from tests.harness.checks import wait_until
from tests.harness.commands import yeoul
from tests.harness.console.members import form_group
from tests.harness.logs import spawn_logged
from tests.harness.ports import reserve_port, reserve_ports, reserve_server_port
from tests.harness.server_command import server

FOLDER = REPOSITORY / "examples" / "monitoring"
SECONDS_MAX = 60
VARIABLES = {"$job": "yeoul", "$instance": ".*", "$__rate_interval": "1m"}
# Prometheus adds these labels to each series, and the metric `up` to each target.
TARGET_LABELS = {"job", "instance"}
GROUPING = re.compile(r"\b(?:by|without|on|group_left) \(([^)]*)\)")
SELECTOR = re.compile(r"\b([a-z]\w*)\b(?!\()(?:\{([^}]*)\})?")
KEYWORDS = {"and", "or", "unless", "sum", "max", "min", "count"}


def promtool(*words):
    done = subprocess.run(["promtool", *map(str, words)], capture_output=True, text=True, timeout=SECONDS_MAX)
    assert done.returncode == 0, f"promtool failed: {done.stdout}{done.stderr}"


def without_variables(expression):
    for name, value in VARIABLES.items():
        expression = expression.replace(name, value)
    return expression


def panel_queries():
    """(expression, labels in its legend) of each query of the dashboard."""
    panels = json.loads((FOLDER / "grafana-dashboard.json").read_text())["panels"]
    return [
        (without_variables(target["expr"]), re.findall(r"{{(\w+)}}", target.get("legendFormat", "")))
        for panel in panels
        for target in panel.get("targets", [])
    ]


def variable_queries():
    """(selector, [label]) of each variable of the dashboard."""
    variables = json.loads((FOLDER / "grafana-dashboard.json").read_text())["templating"]["list"]
    found = [
        re.fullmatch(r"label_values\((.*), (\w+)\)", variable["query"])
        for variable in variables
        if variable["type"] == "query"
    ]
    return [(without_variables(match[1]), [match[2]]) for match in found]


def alerts():
    """{name: (expression, labels in its texts)}"""
    rules = (FOLDER / "alerts.yml").read_text().split("- alert: ")[1:]
    return {
        rule.split()[0]: (
            re.search(r"expr: \|?(.*?)\n *(for|labels):", rule, re.DOTALL)[1],
            re.findall(r"\$labels\.(\w+)", rule),
        )
        for rule in rules
    }


def test_the_alert_rules_pass_their_unit_tests():
    promtool("check", "config", FOLDER / "prometheus.yml")
    promtool("test", "rules", FOLDER / "alerts.test.yml")
    untested = set(alerts()) - set(re.findall(r"alertname: (\w+)", (FOLDER / "alerts.test.yml").read_text()))
    assert not untested, f"these alerts have no test: {untested}"
    print(f"{len(alerts())} alerts")


def test_promtool_parses_each_query_of_the_dashboard(tmp_path):
    rules = [
        {"record": f"query:{index}", "expr": query}
        for index, (query, _) in enumerate(panel_queries() + variable_queries())
    ]
    path = tmp_path / "queries.yml"
    path.write_text(json.dumps({"groups": [{"name": "dashboard", "rules": rules}]}))
    promtool("check", "rules", path)
    print(f"{len(rules)} queries")


def monitored_broker(home):
    """A broker with a TLS listener and an audit trail, because both have their own metrics."""
    store = home / "store.pem"
    request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 -subj /CN=node -keyout -"
    store.write_bytes(subprocess.run(request.split(), check=True, capture_output=True).stdout)

    broker = Broker(home, "yeoul")
    tls_port, broker.http_port = reserve_ports(2)
    listeners = f"PLAINTEXT://{broker.bootstrap},SSL://127.0.0.1:{tls_port}"
    broker.extra = {
        "listeners": f"{listeners},CONTROLLER://127.0.0.1:{broker.controller_port}",
        "advertised.listeners": listeners,
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,SSL:SSL,CONTROLLER:PLAINTEXT",
        "ssl.keystore.type": "PEM",
        "ssl.keystore.location": store,
        "remote.log.storage.system.enable": "true",
        "rsm.config.url": f"file://{home}/tier",
        "yeoul.audit.file": home / "audit.log",
        "yeoul.http.listener": f"127.0.0.1:{broker.http_port}",
    }
    return broker


def produce_and_consume(broker):
    producer = Producer({"bootstrap.servers": broker.bootstrap})
    producer.produce("orders", b"order")
    assert producer.flush(SECONDS_MAX) == 0, "the broker did not acknowledge the message"
    with closing(
        Consumer({"bootstrap.servers": broker.bootstrap, "group.id": "billing", "auto.offset.reset": "earliest"})
    ) as consumer:
        consumer.subscribe(["orders"])
        wait_until(lambda: consumer.poll(0.1) is not None, SECONDS_MAX, "the consumer reads the message")


def scrape(broker):
    """{metric: {label: values}}"""
    with urllib.request.urlopen(f"http://127.0.0.1:{broker.http_port}/metrics", timeout=SECONDS_MAX) as response:
        families = list(text_string_to_metric_families(response.read().decode()))
    metrics = {"up": {}}
    for sample in (sample for family in families for sample in family.samples):
        labels = metrics.setdefault(sample.name, defaultdict(set))
        for label, value in sample.labels.items():
            labels[label].add(value)
    return metrics


def unknown_names(expression, shown_labels, metrics):
    """The metrics, labels and label values of an expression that the broker does not have."""
    used_labels, known_labels = (
        set(shown_labels) | set(re.findall(r"\w+", " ".join(GROUPING.findall(expression)))),
        set(TARGET_LABELS),
    )
    for metric, matchers in SELECTOR.findall(GROUPING.sub("", expression)):
        if metric not in metrics:
            yield from {metric} - KEYWORDS
            continue
        known_labels |= set(metrics[metric])
        for label, operator, value in re.findall(r'(\w+)(=~|!=|=)"([^"]*)"', matchers):
            is_known = label in metrics[metric] and (operator == "=~" or value in {"", *metrics[metric][label]})
            if not is_known and label not in TARGET_LABELS:
                yield f'{metric}{{{label}="{value}"}}'
    yield from used_labels - known_labels


def scrape_with_collision(broker):
    """Only a group with two applications has `yeoul_group_id_collision`. The group is empty afterwards, so that its alert ends."""
    (member,) = form_group(broker, "mixed", [("billing", {})])
    member.connection.ask(
        "JoinGroup", 5, {"group_id": "mixed", "session_timeout_ms": 60_000, "protocol_type": "connect"}
    )
    wait_until(lambda: "yeoul_group_id_collision" in scrape(broker), SECONDS_MAX, "the rejected join is reported", 0.2)
    metrics = scrape(broker)
    member.connection.ask("LeaveGroup", 3, {"group_id": "mixed", "members": [{"member_id": member.id}]})
    return metrics


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    with monitored_broker(tmp_path_factory.mktemp("monitored")) as broker:
        yield broker


@pytest.fixture(scope="module")
def metrics(broker):
    """The metrics of the broker after it has had a tiered topic, traffic and a collision in a group."""
    creation = "--create --topic history --config remote.storage.enable=true".split()
    yeoul("topics", "--bootstrap-server", broker.bootstrap, *creation)
    wait_until(lambda: "yeoul_tier_failing" in scrape(broker), SECONDS_MAX, "the tier has metrics", 0.2)
    produce_and_consume(broker)
    return scrape_with_collision(broker)


def test_the_broker_has_each_metric_and_label_of_the_dashboard_and_the_alerts(metrics):
    wrong = 'sum by (node) (rate(kafka_log_size[1m])) + kafka_log_log_size{topic="none"}'
    assert len(list(unknown_names(wrong, ["disk"], metrics))) == 4, "the check accepts wrong names"

    for expression, labels in [*panel_queries(), *variable_queries(), *alerts().values()]:
        # Only a cluster with a witness has these metrics: `witness.py` checks them. `loads.py` and `points.py` check those of the backup.
        # The suites `lake` and `views` check their own.
        unknown = [
            name
            for name in unknown_names(expression, labels, metrics)
            if not name.startswith(("yeoul_witness_", "yeoul_backup_", "yeoul_lake_", "yeoul_views_"))
        ]
        assert not unknown, f"the broker does not have {unknown}, in {expression}"


@pytest.mark.usefixtures("metrics")
def test_the_broker_has_each_metric_of_strimzis_dashboards_and_alerts(broker):
    promtool("check", "config", FOLDER / "strimzi-labels.yml")
    _, *names = Path(__file__).with_name("strimzi-metrics.txt").read_text().splitlines()
    missing = set(names) - set(scrape(broker))
    assert not missing, f"the broker does not have {missing}"
    print(f"{len(names)} metrics")


def ask_prometheus(port, path, **query):
    """The data of a response of Prometheus' API, or None while it starts."""
    try:
        with urllib.request.urlopen(
            f"http://127.0.0.1:{port}/api/v1/{path}?{urllib.parse.urlencode(query)}", timeout=SECONDS_MAX
        ) as response:
            return json.load(response)["data"]
    except OSError:
        return None


def check_results(broker, port):
    def result(query):
        return (ask_prometheus(port, "query", query=query) or {}).get("result")

    def rules():
        return ask_prometheus(port, "rules")["groups"][0]["rules"]

    wait_until(lambda: result("up == 1"), SECONDS_MAX, "Prometheus scrapes the broker", 0.5)
    produce_and_consume(broker)
    for query, labels in panel_queries() + variable_queries():
        series = wait_until(lambda query=query: result(query), SECONDS_MAX, f"a result of {query}", 0.5)
        assert all(label in series[0]["metric"] for label in labels), f"the result of {query} lacks a label of {labels}"
    wait_until(
        lambda: all(rule["health"] == "ok" for rule in rules()), SECONDS_MAX, "Prometheus evaluates all rules", 0.5
    )
    active = [rule["name"] for rule in rules() if rule["state"] != "inactive"]
    assert active == ["YeoulCertificateExpires"], (
        f"the certificate is valid for 2 days, and the active alerts are {active}"
    )


@contextmanager
def running_prometheus(home, settings):
    """Yields the port of a Prometheus with these settings."""
    port = reserve_port()
    path = home / "prometheus.yml"
    path.write_text(settings)
    command = [
        "prometheus",
        f"--config.file={path}",
        f"--storage.tsdb.path={home}/series",
        f"--web.listen-address=127.0.0.1:{port}",
    ]
    with spawn_logged([*command, "--log.level=warn"], home / "prometheus.log") as prometheus:
        try:
            yield port
        finally:
            prometheus.kill()


def test_prometheus_logs_in_to_a_secured_broker_as_the_documents_say(tmp_path):
    """Follows docs/reference/metrics.md, with other ports and paths."""
    port, folder, page = (
        reserve_server_port(),
        tmp_path / "secure",
        (REPOSITORY / "docs/reference/metrics.md").read_text(),
    )
    commands, job = re.search(r"To let Prometheus log in.*?```\n(.*?)```.*?```yaml\n(.*?)```", page, re.DOTALL).groups()
    yeoul("security", "init", folder, "--port", port)
    (folder / "yeoul.password").write_text("CHOOSE-ONE\n")
    settings = "global: {scrape_interval: 1s}\n" + job.replace("9095", str(port + 3)).replace(
        "/etc/prometheus", str(folder)
    )

    with (
        server(folder / "log", "serving the console", folder / "server.properties"),
        running_prometheus(folder, settings) as api,
    ):
        for command in [
            *re.findall(r"^yeoul (.*)", commands, re.MULTILINE),
            "topics --command-config secure/client.properties --create --topic orders",
        ]:
            yeoul(*shlex.split(command.replace("secure/", f"{folder}/")), "--bootstrap-server", f"localhost:{port}")
        wait_until(
            lambda: (ask_prometheus(api, "query", query='kafka_log_log_size{topic="orders"}') or {}).get("result"),
            SECONDS_MAX,
            "Prometheus has a series with the name of the topic",
            0.5,
        )


@pytest.mark.nightly
@pytest.mark.usefixtures("metrics")
def test_prometheus_finds_data_for_each_query_and_evaluates_each_alert(broker):
    settings = (
        (FOLDER / "prometheus.yml")
        .read_text()
        .replace("9095", str(broker.http_port))
        .replace("[alerts.yml]", f"[{FOLDER}/alerts.yml]")
    )
    with running_prometheus(broker.home, settings.replace("15s", "1s\n  evaluation_interval: 1s")) as port:
        check_results(broker, port)
