"""A topic with puts, through the HTTP API and through the commands."""

import json
import subprocess
from collections.abc import Mapping, Sequence
from typing import Any

from tests.harness.clusters import Cluster, Node
from tests.harness.commands import yeoul
from tests.harness.console.web import Answer, Browser, basic
from tests.harness.isolation import read_committed

PUTS = {"cleanup.policy": "compact", "yeoul.get.enable": "true", "yeoul.put.enable": "true"}
COMPACTING = {"min.compaction.lag.ms": 0, "segment.ms": 50, "min.cleanable.dirty.ratio": 0}
JSON = {"Content-Type": "application/json"}

# An entry of `writes`.
Write = dict[str, Any]


def delivery(**units: int) -> list[Write]:
    """The writes that add to the stock of these items."""
    return [{"key": item, "add": count} for item, count in units.items()]


def order(number: int, **units: int) -> list[Write]:
    """The writes that sell a basket once. The order's value is the basket in JSON."""
    takings = [{"key": item, "add": -count} for item, count in units.items()]
    return [{"key": f"order/{number}", "value": json.dumps(units), "if_absent": True}, *takings]


def hold(number: int, after_ms: int, **units: int) -> list[Write]:
    """The writes that reserve a basket. Its order is `held`, and becomes `expired` when the items return."""
    key = f"order/{number}"
    expires = {"after_ms": after_ms, "writes": [{"key": key, "value": "expired"}, *delivery(**units)]}
    return [{"key": key, "value": "held", "if_absent": True, "expires": expires}, *order(number, **units)[1:]]


class Stock:
    """A topic with puts, which it creates if `is_new`. Each node of the cluster needs a console. `user` logs in to it."""

    def __init__(
        self,
        cluster: Cluster,
        name: str,
        settings: Mapping[str, object] | None = None,
        replicas: Sequence[int] = (1,),
        user: str | None = None,
        is_new: bool = True,
    ) -> None:
        self.cluster = cluster
        self.name = name
        self.user = user
        self.path = f"/api/v1/topics/{name}/values"
        if is_new:
            cluster.create_topic(name, [list(replicas)], {**PUTS, **(settings or {})})

    def browser(self, node: Node | None = None) -> Browser:
        """A client of this node, or of the first running broker."""
        return Browser(node or self.cluster.running_brokers()[0], basic(self.user) if self.user else {})

    def send(self, writes: Sequence[Write], node: Node | None = None, **fields: str) -> Answer:
        """Sends a put once, and accepts any status. `fields` are `id` and `reason`."""
        return self.browser(node).request("POST", self.path, json.dumps({"writes": writes, **fields}), JSON)

    def put(
        self, writes: Sequence[Write], status: int = 200, node: Node | None = None, **fields: str
    ) -> dict[str, Any]:
        """Sends a put once, checks the status, and returns the JSON."""
        return self.send(writes, node, **fields).expect(status).json()

    def decide(self, writes: Sequence[Write], node: Node | None = None, **fields: str) -> dict[str, Any]:
        """Repeats a put while its status is 503. Returns the JSON of the 200 or the 412."""
        answer = self.cluster.until(
            lambda: (it := self.send(writes, node, **fields)).status != 503 and it, "a put is decided"
        )
        return answer.expect(412 if answer.status == 412 else 200).json()

    def values(self) -> dict[str, str]:
        """The current values, from the list of the HTTP API."""
        return {it["key"]["text"]: it["value"]["text"] for it in self.browser().get(self.path).json()["values"]}

    def records(self) -> list[tuple[str, str | None]]:
        """The key and the value of each record that librdkafka reads."""
        messages = read_committed(self.cluster.bootstrap, self.name)
        return [(it.key().decode(), None if it.value() is None else it.value().decode()) for it in messages]

    def run(self, command: str, *words: object, **options: Any) -> subprocess.CompletedProcess[str]:
        """Runs `yeoul COMMAND TOPIC WORDS`. `options` are those of `commands.yeoul`."""
        return yeoul(command, "--bootstrap-server", self.cluster.bootstrap, self.name, *words, **options)
