"""The rules for the output of `helm template`."""

import re
import tomllib

import pytest
import yaml

from tests.harness.broker import REPOSITORY
from tests.operations.kubernetes.programs import CHART, PAGE, helm, refused

BOTH = "broker,controller"
SECURED = {"tls": {"secretName": "tls"}, "auth": {"secretName": "logins", "users": ["shop"]}}
ZONES = {"zones": {"brokers": ["east", "west"], "witnesses": "north"}}


def rendered(namespace="shop", **values):
    """The objects by `KIND/NAME`."""
    objects = yaml.safe_load_all(helm("template", "yeoul", "--namespace", namespace, values=values))
    return {f"{found['kind']}/{found['metadata']['name']}": found for found in objects}


def nodes(objects):
    """The settings of each pod."""
    files = objects["ConfigMap/yeoul-settings"]["data"]
    pods = range(objects["StatefulSet/yeoul"]["spec"]["replicas"])
    return [dict(line.split("=", 1) for line in files[f"yeoul-{pod}.properties"].splitlines()) for pod in pods]


def pod(**values):
    return rendered(**values)["StatefulSet/yeoul"]["spec"]["template"]


def test_the_chart_passes_helm_lint_and_has_the_version_of_the_program():
    helm("lint", "--strict", values={})
    version = tomllib.loads((REPOSITORY / "Cargo.toml").read_text())["workspace"]["package"]["version"]
    chart = yaml.safe_load((CHART / "Chart.yaml").read_text())

    assert chart["version"] == version
    assert chart["appVersion"] == version
    assert pod()["spec"]["containers"][0]["image"] == f"yeoul:{version}"


@pytest.mark.parametrize(
    ("values", "roles", "replicas"),
    [
        ({"brokers": 1}, [BOTH], ("1", "1")),
        ({"brokers": 2}, [BOTH, BOTH, "witness"], ("2", "2")),
        ({"brokers": 4}, [BOTH] * 3 + ["broker"], ("3", "2")),
        ({"brokers": 5, "controllers": 5}, [BOTH] * 5, ("3", "2")),
    ],
    ids=["one", "two", "four", "five"],
)
def test_the_number_of_brokers_decides_the_roles_the_voters_and_the_replicas(values, roles, replicas):
    objects = rendered(**values)
    assert [node["process.roles"] for node in nodes(objects)] == roles

    copies = {(node["default.replication.factor"], node["min.insync.replicas"]) for node in nodes(objects)}
    assert copies == {replicas}

    advertises_service = "CLIENTS://yeoul.shop.svc" in nodes(objects)[0]["advertised.listeners"]
    assert advertises_service == (len(roles) == 1)

    voters = objects["ConfigMap/yeoul-identity"]["data"]["VOTERS"]
    assert voters.count("@") == len(roles) - roles.count("broker")


@pytest.mark.parametrize(("brokers", "witnesses"), [(2, 1), (6, 1), (6, 2)])
def test_each_of_three_zones_gets_its_own_pods_and_a_third_of_the_voters(brokers, witnesses):
    objects = rendered(**ZONES, brokers=brokers, witnesses={"count": witnesses, "size": "9Gi"}, nodeSelector={"a": "b"})
    voters = objects["ConfigMap/yeoul-identity"]["data"]["VOTERS"]
    ids = []
    for letter, zone in [("a", "east"), ("b", "west"), ("w", "north")]:
        spec = objects[f"StatefulSet/yeoul-{letter}"]["spec"]
        is_witness = zone == "north"
        assert spec["template"]["spec"]["nodeSelector"] == {"a": "b", "topology.kubernetes.io/zone": zone}
        assert spec["updateStrategy"] == {"type": "OnDelete"}, "the zones would restart together"
        assert spec["replicas"] == (witnesses if is_witness else brokers // 2)
        assert (spec["volumeClaimTemplates"][0]["spec"]["resources"]["requests"]["storage"] == "9Gi") == is_witness
        labels = spec["template"]["metadata"]["labels"]
        assert (objects["Service/yeoul"]["spec"]["selector"].items() <= labels.items()) != is_witness
        assert voters.count(f"@yeoul-{letter}-") == witnesses

        for name in (f"yeoul-{letter}-{number}" for number in range(spec["replicas"])):
            file = objects["ConfigMap/yeoul-settings"]["data"][f"{name}.properties"]
            node = dict(line.split("=", 1) for line in file.splitlines())
            assert (node["broker.rack"], node["default.replication.factor"]) == (zone, "2")
            assert (node["process.roles"] == "witness") == is_witness
            assert (f"{node['node.id']}@{name}." in voters) == (node["process.roles"] != "broker")
            assert node["replica.selector.class"].endswith("RackAwareReplicaSelector")
            ids.append(int(node["node.id"]))
    assert sorted(ids) == [*range(brokers), *range(1000, 1000 + witnesses)]


def test_each_rendering_gives_the_same_objects_and_another_namespace_has_another_cluster_id():
    first, second, other = rendered(**SECURED), rendered(**SECURED), rendered("other")
    assert first == second
    assert len({objects["ConfigMap/yeoul-identity"]["data"]["CLUSTER_ID"] for objects in (first, other)}) == 2


def test_a_changed_setting_restarts_the_pods_and_a_further_broker_does_not():
    before = pod()
    assert pod(brokers=4) == before
    for values in [{"settings": {"num.partitions": 2}}, {"schemaRegistry": {"enabled": False}}, {"brokers": 2}]:
        assert pod(**values) != before, f"{values} restarts no pod"


def test_settings_keep_large_numbers_quotes_and_backslashes_and_replace_the_defaults():
    node = nodes(rendered(settings={"log.retention.bytes": 10**12, "min.insync.replicas": 3, "a": 'b\\c="d"'}))[0]

    assert node["log.retention.bytes"] == "1000000000000"
    assert node["min.insync.replicas"] == "3"
    assert node["a"] == r"b\\c=\"d\""


def test_further_super_users_do_not_lock_out_the_nodes():
    node = nodes(rendered(**SECURED, settings={"super.users": "User:shop"}))[0]

    assert node["super.users"] == "User:admin;User:node;User:shop"


def test_other_pods_cannot_reach_the_ports_between_nodes_and_prometheus_finds_each_pod_once():
    objects = rendered(**SECURED, metrics={"serviceMonitor": {"enabled": True, "secretName": "prometheus"}})
    rules = objects["NetworkPolicy/yeoul"]["spec"]["ingress"]
    assert {port["port"] for rule in rules if "from" not in rule for port in rule["ports"]} == {9092, 9094, 9095, 8081}

    (endpoint,) = objects["ServiceMonitor/yeoul"]["spec"]["endpoints"]
    assert endpoint["scheme"] == "https"
    assert endpoint["basicAuth"]["password"]["name"] == "prometheus"

    scraped = [
        name
        for name, found in objects.items()
        for port in found.get("spec", {}).get("ports", [])
        if port["name"] == endpoint["port"]
    ]
    assert scraped == ["Service/yeoul-nodes"]


def test_the_pod_of_helm_test_reaches_the_brokers_but_is_no_node_and_gets_no_secret_of_a_node():
    objects = rendered(**SECURED, networkPolicy={"clients": [{"podSelector": {"matchLabels": {"app": "shop"}}}]})
    test = objects["Pod/yeoul-test"]
    labels = test["metadata"]["labels"]
    assert not objects["Service/yeoul"]["spec"]["selector"].items() <= labels.items()

    admitted = {"ports": [{"port": 9092}], "from": [{"podSelector": {"matchLabels": labels}}]}
    assert admitted in objects["NetworkPolicy/yeoul"]["spec"]["ingress"]

    secrets = [volume["secret"] for volume in test["spec"]["volumes"] if "secret" in volume]
    assert [item["key"] for secret in secrets for item in secret["items"]] == ["ca.crt", "admin"]


def test_the_lakes_pods_get_only_their_own_secrets():
    """The lake's pods are no nodes, get only their own password and key, and serve other pods only with TLS and logins."""
    values = {"enabled": True, "location": "s3://bucket/lake", "user": "shop"}
    charts = rendered(lake=values), rendered(lake=values | {"tlsSecretName": "own"}, **SECURED)
    plain, secured = (chart["StatefulSet/yeoul-lake"]["spec"]["template"] for chart in charts)
    assert [it["secret"] for it in secured["spec"]["volumes"][2:-1]] == [
        {"secretName": "tls", "items": [{"key": "ca.crt", "path": "ca.crt"}]},
        {"secretName": "own"},
    ]

    mounts = {it["name"]: it["mountPath"] for it in secured["spec"]["containers"][0]["volumeMounts"]}
    assert f"location={mounts['lake-tls']}\n" in charts[1]["ConfigMap/yeoul-lake"]["data"]["listener.properties"], (
        mounts
    )

    for name, more in ("", SECURED), ("tls", SECURED), ("own", {}):
        refused("lake.tlsSecretName", rendered, lake=values | {"tlsSecretName": name}, **more)
    assert ["--listen=0.0.0.0:8181" in it["spec"]["containers"][0]["args"] for it in (plain, secured)] == [False, True]
    assert secured["metadata"]["labels"]["app.kubernetes.io/name"] == "yeoul-lake"
    assert secured["spec"]["volumes"][-1]["secret"]["items"] == [{"key": "shop", "path": "shop"}]
    refused("lake.location", rendered, lake={"enabled": True})


def test_the_lakes_pods_take_labels_and_annotations():
    identity = {"azure.workload.identity/use": "true"}
    values = {"enabled": True, "location": "az://tables/lake", "podLabels": identity, "podAnnotations": {"a": "b"}}
    spec = rendered(lake=values)["StatefulSet/yeoul-lake"]["spec"]
    metadata = spec["template"]["metadata"]
    assert metadata["labels"] == spec["selector"]["matchLabels"] | identity and metadata["annotations"]["a"] == "b"


def test_each_file_of_views_gets_a_runner_with_only_its_own_password():
    sql = "  -- 재고: {{ a }} \"b\"\r\ncreate materialized view low as\n\tselect 'c: \\d';\n"
    views = {"files": {"shop": sql, "2027": "other"}, "user": "shop"}
    objects = rendered(views=views, **SECURED)

    files = objects["ConfigMap/yeoul-views-shop"]["data"]
    assert files["shop.sql"] == sql
    assert "security.protocol=SASL_SSL\n" in files["client.properties"]
    assert 'username="shop"' in files["client.properties"]

    runner, other = (objects[f"Deployment/yeoul-views-{name}"]["spec"] for name in views["files"])
    assert runner["selector"] != other["selector"]
    assert runner["template"]["spec"]["containers"][0]["args"][0] == "/etc/yeoul/settings/shop.sql"
    secrets = [volume["secret"] for volume in runner["template"]["spec"]["volumes"] if "secret" in volume]
    assert [item["key"] for secret in secrets for item in secret["items"]] == ["ca.crt", "shop"]

    peers = objects["NetworkPolicy/yeoul"]["spec"]["ingress"][1]["from"]
    labels = runner["template"]["metadata"]["labels"].items()
    assert any(peer["podSelector"]["matchLabels"].items() <= labels for peer in peers)

    refused("Add views to auth.users", rendered, views={"files": {"shop": sql}}, **SECURED)
    refused("Rename my_shop", rendered, views={"files": {"my_shop": sql}})


def test_a_changed_file_of_views_replaces_only_its_own_pod():
    before, after = (rendered(views={"files": {"shop": sql, "other": "same"}}) for sql in ("old", "new"))

    changed = {name for name in before if before[name] != after[name]}
    assert changed == {"ConfigMap/yeoul-views-shop", "Deployment/yeoul-views-shop"}


@pytest.mark.parametrize(
    ("reason", "values"),
    [
        ("replicas", {"replicas": 3}),
        ("Raise brokers", {"controllers": 5}),
        ("Complete zones.racks", {"zones": {"racks": ["a"]}}),
        ("three different zones", {"zones": {"brokers": ["a", "b"], "witnesses": "a"}}),
        ("an even number", ZONES),
        ("Remove zones.racks and controllers", ZONES | {"brokers": 6, "controllers": 5}),
        ("Set zones.brokers", {"witnesses": {"count": 2}}),
        ("Remove it from settings", {"settings": {"log.dirs": "/tmp"}}),
        ("Set auth.secretName", {"external": {"type": "NodePort"}}),
        ("in quotes", {"settings": {"log.flush.interval.messages": 2**63 - 1}}),
        ("brokers", {"brokers": None}),
        ("Remove it from extraEnv", {"extraEnv": [{"name": "KAFKA_CFG_NODE_ID", "value": "1"}]}),
        ("image.tag", {"image": {"repository": "example.com:5000/yeoul:1"}}),
        ("external.hosts", SECURED | {"external": {"type": "LoadBalancer", "hosts": ["a", "a", "b"]}}),
    ],
)
def test_the_chart_refuses_values_that_cannot_work_and_names_the_remedy(reason, values):
    refused(reason, rendered, **values)


def test_the_chart_accepts_the_values_of_its_document():
    """The chart accepts the values of docs/how-to/operate/kubernetes.md."""
    examples = re.findall(r"```yaml\n(.*?)```", PAGE, re.S)
    values = [example for example in map(yaml.safe_load, examples) if "kind" not in example]
    assert values, "the page has no values"
    for example in values:
        rendered(**example)
