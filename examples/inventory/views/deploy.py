"""Views: `yeoul views run` keeps the answers in a topic, and the broker serves them."""

from pathlib import Path
from typing import Any

RULE_1 = Path(__file__).with_name("answers.sql").read_text()
RULE_2 = RULE_1.replace("sum(0) as returned", "sum(if(kind = 'returned', quantity, 0)) as returned")


class Views:
    name = "views"

    def __init__(self, site: Any) -> None:
        self.site, self.runner = site, site.views(self.name, RULE_1)

    def answers(self) -> Any:
        return [(row["name"], row["quantity"]) for row in self.site.cluster.rows("answers")] or [("events read", 0)]

    def change_rule(self, rule: int, events: int) -> None:
        """Readers see the old rows until the new runner has read the history again."""
        self.runner.stop()
        self.runner = self.site.views(self.name, RULE_2, waits=events > 0)

    def crashes(self) -> Any:
        return {"yeoul views": self.runner.crash}
