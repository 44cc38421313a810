"""Runs `yeoul migrate check`, and compares its findings with the expected findings."""

import json
import os
import re

from tests.harness.broker import REPOSITORY
from tests.harness.commands import yeoul

SECONDS_MAX = 120


class Verdict:
    """The JSON report. Its exit code must agree with its findings, and docs/reference/commands.md must list its fields."""

    def __init__(self, bootstrap, *flags, environment=None):
        words = ["migrate", "check", "--bootstrap-server", bootstrap, "--output", "json", *flags]
        done = yeoul(*words, code=None, environment=os.environ | (environment or {}))
        assert done.stdout.startswith("{"), f"the check exited with {done.returncode}: {done.stderr}"
        self.text, self.report = done.stdout, json.loads(done.stdout)
        self.programs = {node["id"]: node["program"] for node in self.report["nodes"]}
        self.can_move = self.report["canMove"]
        assert self.can_move == (not self.findings("blocker")), self.text
        assert done.returncode == (0 if self.can_move else 1), self.text

        (row,) = re.findall(r"^\| `migrate check` \|.*", (REPOSITORY / "docs/reference/commands.md").read_text(), re.M)
        fields = {field for part in [self.report, *self.report["nodes"], *self.report["findings"]] for field in part}
        assert all(f"`{field}`" in row for field in fields), f"docs/reference/commands.md lacks one of {fields}"

    def findings(self, severity):
        """Each finding as one line: problem, subjects and remedy."""
        return [
            f"{it['problem']} [{', '.join(it['subjects'])}] {it['remedy']}"
            for it in self.report["findings"]
            if it["severity"] == severity
        ]

    def has(self, severity, *patterns):
        found = self.findings(severity)
        missing = [pattern for pattern in patterns if not any(re.search(pattern, line) for line in found)]
        assert not missing, f"no {severity} matches {missing}: {self.text}"
        return self

    def has_only(self, severity, *patterns):
        others = [line for line in self.findings(severity) if not any(re.search(pattern, line) for pattern in patterns)]
        assert not others, f"unexpected findings: {others}"
        return self.has(severity, *patterns)

    def run_remedies(self, pattern):
        """Runs the commands in the remedies of the blockers that match."""
        for line in filter(lambda line: re.search(pattern, line), self.findings("blocker")):
            yeoul(*re.search("`yeoul (.*?)`", line)[1].split())
