"""Widely used public schemas give usable columns. They come from PyPI and npm."""

import base64
import json
import re
import subprocess
import tarfile

from google.protobuf.json_format import ParseDict
from opentelemetry.proto.metrics.v1.metrics_pb2 import MetricsData
from opentelemetry.proto.trace.v1.trace_pb2 import TracesData

from tests.data.lake.lakes import Lake, create_topic, send
from tests.data.schemas.registries import framed, registry_broker
from tests.data.schemas.tables import Tables
from tests.data.sql.shell import Shell
from tests.harness.checks import same
from tests.harness.object_stores import cache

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
        same(self.shell.values(f"select {columns} from {topic} order by _offset"), rows)
        same([list(row) for row in self.select(columns, topic)], rows)
        same(len(self.lake.pyiceberg(topic).scan().to_arrow()), len(rows))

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

    def traces(self):
        message = ParseDict(
            {"resource_spans": [{"scope_spans": [{"spans": [{"events": [{"attributes": ATTRIBUTES}]}]}]}]}, TracesData()
        )
        self.expect_message(
            "traces",
            message,
            "resource_spans[1].scope_spans[1].spans[1].events[1].attributes[1].value.int_value",
            [200],
        )

    def metrics(self):
        metric = {"sum": {"data_points": [{"as_double": 1.5, "attributes": ATTRIBUTES}]}}
        message = ParseDict({"resource_metrics": [{"scope_metrics": [{"metrics": [metric]}]}]}, MetricsData())
        point = "resource_metrics[1].scope_metrics[1].metrics[1].sum.data_points[1]"
        self.expect_message("metrics", message, f"{point}.as_double, {point}.attributes[1].key", [1.5, "status"])

    def webhooks(self):
        schema = from_npm("@octokit/webhooks-schemas", "7.6.1", "schema.json")
        events = [
            it
            for kind in from_npm("@octokit/webhooks-examples", "7.6.1", "api.github.com/index.json")
            for it in kind["examples"][:2]
        ]
        rows = [
            [it.get("pull_request", {}).get("user", {}).get("id"), it.get("workflow_run", {}).get("id")]
            for it in events
        ]
        self.expect_objects("webhooks", schema, events, "pull_request.user.id + 0, workflow_run.id + 0", rows)

    def fhir(self):
        """With its descriptions, the schema exceeds the limit of 1 MiB."""
        schema = from_npm(
            "@medplum/definitions", "4.5.2", "dist/fhir/r4/fhir.schema.json", object_hook=without_description
        )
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
        self.expect_objects(
            "fhir", schema, [observation, patient], columns, [["8867-4", 72.5, None], [None, None, "Kim"]]
        )


def run(suite):
    if not suite.nightly("public schemas give usable columns"):
        return
    with registry_broker(suite) as broker, Lake(broker) as lake:
        public = Public(broker, lake)
        suite.step("OpenTelemetry's traces have typed attributes", public.traces)
        suite.step("OpenTelemetry's metrics have typed points", public.metrics)
        suite.step("all of GitHub's webhooks fit one table", public.webhooks)
        suite.step("FHIR's resources fit one table", public.fhir)
