"""Widely used public schemas give usable columns. They come from PyPI and npm."""

import base64
import json
import re
import subprocess
import tarfile

import pytest
from google.protobuf.json_format import ParseDict
from opentelemetry.proto.metrics.v1.metrics_pb2 import MetricsData
from opentelemetry.proto.trace.v1.trace_pb2 import TracesData

from tests.data.schemas.tables import Tables
from tests.harness.lakes import create_topic, send
from tests.harness.object_stores import cache
from tests.harness.registries import framed
from tests.harness.sql_shell import Shell

pytestmark = pytest.mark.nightly

ATTRIBUTES = [{"key": "status", "value": {"int_value": 200}}]


def from_npm(package, version, path, **options):
    """Returns a JSON file of a package."""
    archive = cache() / f"{package.lstrip('@').replace('/', '-')}-{version}.tgz"
    if not archive.exists():
        subprocess.run(
            ["npm", "pack", "--silent", f"{package}@{version}"],
            cwd=cache(),
            check=True,
            capture_output=True,
            timeout=600,
        )
    with tarfile.open(archive) as files:
        return json.load(files.extractfile(f"package/{path}"), **options)


def without_description(members):
    return {name: value for name, value in members.items() if name != "description" or not isinstance(value, str)}


class Public(Tables):
    def __init__(self, broker, lake):
        super().__init__(broker, lake)
        self.shell = Shell(broker)

    def expect(self, topic, values, columns, rows):
        create_topic(self.broker, topic)
        send(self.producer, topic, *values)
        assert self.shell.values(f"select {columns} from {topic} order by _offset") == rows
        assert [list(row) for row in self.select(columns, topic)] == rows
        assert len(self.lake.pyiceberg(topic).scan().to_arrow()) == len(rows)

    def register_file(self, subject, file):
        for imported in file.dependencies:
            self.register_file(imported.name, imported)
        references = [{"name": it.name, "subject": it.name, "version": 1} for it in file.dependencies]
        return self.broker.registry.register(
            subject, base64.b64encode(file.serialized_pb).decode(), "PROTOBUF", references=references
        )

    def expect_message(self, topic, message, columns, row):
        number = self.register_file(f"{topic}-value", message.DESCRIPTOR.file)
        self.expect(topic, [framed(number, b"\0" + message.SerializeToString())], columns, [row])

    def expect_objects(self, topic, schema, objects, columns, rows):
        number = self.broker.registry.register(f"{topic}-value", json.dumps(schema, separators=(",", ":")), "JSON")
        self.expect(topic, [framed(number, json.dumps(it).encode()) for it in objects], columns, rows)


@pytest.fixture(scope="module")
def public(broker, shared_lake):
    return Public(broker, shared_lake)


def test_opentelemetrys_traces_have_typed_attributes(public):
    message = ParseDict(
        {"resource_spans": [{"scope_spans": [{"spans": [{"events": [{"attributes": ATTRIBUTES}]}]}]}]}, TracesData()
    )
    public.expect_message(
        "traces",
        message,
        "resource_spans[1].scope_spans[1].spans[1].events[1].attributes[1].value.int_value",
        [200],
    )


def test_opentelemetrys_metrics_have_typed_points(public):
    metric = {"sum": {"data_points": [{"as_double": 1.5, "attributes": ATTRIBUTES}]}}
    message = ParseDict({"resource_metrics": [{"scope_metrics": [{"metrics": [metric]}]}]}, MetricsData())
    point = "resource_metrics[1].scope_metrics[1].metrics[1].sum.data_points[1]"
    public.expect_message("metrics", message, f"{point}.as_double, {point}.attributes[1].key", [1.5, "status"])


def test_all_of_githubs_webhooks_fit_one_table(public):
    schema = from_npm("@octokit/webhooks-schemas", "7.6.1", "schema.json")
    events = [
        it
        for kind in from_npm("@octokit/webhooks-examples", "7.6.1", "api.github.com/index.json")
        for it in kind["examples"][:2]
    ]
    rows = [
        [it.get("pull_request", {}).get("user", {}).get("id"), it.get("workflow_run", {}).get("id")] for it in events
    ]
    public.expect_objects("webhooks", schema, events, "pull_request.user.id + 0, workflow_run.id + 0", rows)


def test_fhirs_resources_fit_one_table(public):
    """With its descriptions, the schema exceeds the limit of 1 MiB."""
    schema = from_npm("@medplum/definitions", "4.5.2", "dist/fhir/r4/fhir.schema.json", object_hook=without_description)
    # The package's own additions refer to types that it lacks.
    for name in re.findall(r'"#/definitions/(\w+)"', json.dumps(schema)):
        schema["definitions"].setdefault(name, {})
    observation = {
        "resourceType": "Observation",
        "code": {"coding": [{"code": "8867-4"}]},
        "valueQuantity": {"value": 72.5},
    }
    patient = {"resourceType": "Patient", "name": [{"family": "Kim"}]}
    columns = "code.coding[1].code, valueQuantity.value, name[1].family"
    public.expect_objects(
        "fhir", schema, [observation, patient], columns, [["8867-4", 72.5, None], [None, None, "Kim"]]
    )
