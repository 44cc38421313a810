"""The rules for the output of `helm template`."""

import re
import tomllib

import yaml

from tests.harness.broker import REPOSITORY
from tests.harness.checks import check, same
from tests.operations.kubernetes.programs import CHART, helm, refused

SECURED = {"tls": {"secretName": "tls"}, "auth": {"secretName": "logins", "users": ["shop"]}}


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


def versions():
    """the chart passes `helm lint`, and has the version of the program"""
    helm("lint", "--strict", values={})
    version = tomllib.loads((REPOSITORY / "Cargo.toml").read_text())["workspace"]["package"]["version"]
    chart = yaml.safe_load((CHART / "Chart.yaml").read_text())
    same(
        [chart["version"], chart["appVersion"], pod()["spec"]["containers"][0]["image"]],
        [version, version, f"yeoul:{version}"],
    )


def shapes():
    """the number of brokers decides the roles, the voters and the replicas"""
    both = "broker,controller"
    for values, roles, replicas in [
        ({"brokers": 1}, [both], ("1", "1")),
        ({"brokers": 2}, [both, both, "witness"], ("2", "2")),
        ({"brokers": 4}, [both] * 3 + ["broker"], ("3", "2")),
        ({"brokers": 5, "controllers": 5}, [both] * 5, ("3", "2")),
    ]:
        objects = rendered(**values)
        same([node["process.roles"] for node in nodes(objects)], roles)
        same({(node["default.replication.factor"], node["min.insync.replicas"]) for node in nodes(objects)}, {replicas})
        voters = objects["ConfigMap/yeoul-identity"]["data"]["VOTERS"]
        same(voters.count("@"), len(roles) - roles.count("broker"))


def stable():
    """each rendering gives the same objects, and another namespace has another cluster id"""
    first, second, other = rendered(**SECURED), rendered(**SECURED), rendered("other")
    same(first, second)
    same(len({objects["ConfigMap/yeoul-identity"]["data"]["CLUSTER_ID"] for objects in (first, other)}), 2)


def restarts():
    """a changed setting restarts the pods, and a further broker does not"""
    before = pod()
    same(pod(brokers=4), before)
    for values in [{"settings": {"num.partitions": 2}}, {"schemaRegistry": {"enabled": False}}, {"brokers": 2}]:
        check(pod(**values) != before, f"{values} restarts no pod")


def settings():
    """settings keep large numbers, quotes and backslashes, and replace the defaults"""
    node = nodes(rendered(settings={"log.retention.bytes": 10**12, "min.insync.replicas": 3, "a": 'b\\c="d"'}))[0]
    same([node["log.retention.bytes"], node["min.insync.replicas"], node["a"]], ["1000000000000", "3", r"b\\c=\"d\""])


def super_users():
    """further super users do not lock out the nodes"""
    same(
        nodes(rendered(**SECURED, settings={"super.users": "User:shop"}))[0]["super.users"],
        "User:admin;User:node;User:shop",
    )


def ports():
    """other pods cannot reach the ports between nodes, and Prometheus finds each pod once"""
    objects = rendered(**SECURED, metrics={"serviceMonitor": {"enabled": True, "secretName": "prometheus"}})
    rules = objects["NetworkPolicy/yeoul"]["spec"]["ingress"]
    same({port["port"] for rule in rules if "from" not in rule for port in rule["ports"]}, {9092, 9094, 9095, 8081})
    (endpoint,) = objects["ServiceMonitor/yeoul"]["spec"]["endpoints"]
    same((endpoint["scheme"], endpoint["basicAuth"]["password"]["name"]), ("https", "prometheus"))
    scraped = [
        name
        for name, found in objects.items()
        for port in found.get("spec", {}).get("ports", [])
        if port["name"] == endpoint["port"]
    ]
    same(scraped, ["Service/yeoul-nodes"])


def lake():
    """the lake's pods are no nodes, get only their own password and key, and serve other pods only with TLS and logins"""
    values = {"enabled": True, "location": "s3://bucket/lake", "user": "shop"}
    charts = rendered(lake=values), rendered(lake=values | {"tlsSecretName": "own"}, **SECURED)
    plain, secured = (chart["StatefulSet/yeoul-lake"]["spec"]["template"] for chart in charts)
    same(
        [it["secret"] for it in secured["spec"]["volumes"][2:-1]],
        [{"secretName": "tls", "items": [{"key": "ca.crt", "path": "ca.crt"}]}, {"secretName": "own"}],
    )
    mounts = {it["name"]: it["mountPath"] for it in secured["spec"]["containers"][0]["volumeMounts"]}
    check(
        f"location={mounts['lake-tls']}\n" in charts[1]["ConfigMap/yeoul-lake"]["data"]["listener.properties"], mounts
    )
    for name, more in ("", SECURED), ("tls", SECURED), ("own", {}):
        refused("lake.tlsSecretName", rendered, lake=values | {"tlsSecretName": name}, **more)
    same(["--listen=0.0.0.0:8181" in it["spec"]["containers"][0]["args"] for it in (plain, secured)], [False, True])
    same(secured["metadata"]["labels"]["app.kubernetes.io/name"], "yeoul-lake")
    same(secured["spec"]["volumes"][-1]["secret"]["items"], [{"key": "shop", "path": "shop"}])
    refused("lake.location", rendered, lake={"enabled": True})


def mistakes():
    """the chart refuses values that cannot work, and names the remedy"""
    for reason, values in [
        ("replicas", {"replicas": 3}),
        ("Raise brokers", {"controllers": 5}),
        ("Complete zones.racks", {"zones": {"racks": ["a"]}}),
        ("Remove it from settings", {"settings": {"log.dirs": "/tmp"}}),
        ("Set auth.secretName", {"external": {"type": "NodePort"}}),
        ("in quotes", {"settings": {"log.flush.interval.messages": 2**63 - 1}}),
        ("brokers", {"brokers": None}),
        ("Remove it from extraEnv", {"extraEnv": [{"name": "KAFKA_CFG_NODE_ID", "value": "1"}]}),
        ("image.tag", {"image": {"repository": "example.com:5000/yeoul:1"}}),
        ("external.hosts", SECURED | {"external": {"type": "LoadBalancer", "hosts": ["a", "a", "b"]}}),
    ]:
        refused(reason, rendered, **values)


def page():
    """the chart accepts the values of docs/how-to/operate/kubernetes.md"""
    examples = re.findall(r"```yaml\n(.*?)```", (REPOSITORY / "docs/how-to/operate/kubernetes.md").read_text(), re.S)
    values = [example for example in map(yaml.safe_load, examples) if "kind" not in example]
    check(values, "the page has no values")
    for example in values:
        rendered(**example)


def run(suite):
    for rule in (versions, shapes, stable, restarts, settings, super_users, ports, lake, mistakes, page):
        suite.step(rule.__doc__, rule)
