"""Lambda: Spark computes the history, Flink computes the events since then, and PostgreSQL adds both."""

import itertools
import json
from pathlib import Path

HERE = Path(__file__).parent


class Lambda:
    name = "lambda"

    def __init__(self, site):
        self.site, self.database, self.catalog = site, site.database(self.name), site.catalog(self.name)
        self.database.run((HERE / "serving.sql").read_text())
        self.generations, self.rule, self.speed = itertools.count(1), 1, None
        self.renew()

    def renew(self):
        """What a scheduler does each night: a new batch, and a new speed layer from its offsets. The old pair serves until then."""
        generation, served = next(self.generations), dict(self.answers())["events read"]
        self.start_batch(generation).finish()
        old_speed, self.speed = self.speed, self.start_speed(generation)
        self.site.wait_for_events(f"lambda, generation {generation}", served, lambda: self.progress(generation))
        self.database.run("update lambda.live set generation = :generation", generation=generation)
        if old_speed:
            old_speed.stop()
        for view in ("batch_view", "speed_view"):
            self.database.run(f"delete from lambda.{view} where generation < :generation", generation=generation)

    def start_batch(self, generation):
        return self.site.spark(
            self.name, HERE / "batch.py", self.catalog, self.site.events_topic, generation, self.rule
        )

    def start_speed(self, generation):
        """An earlier start would count events twice, and a later start would lose events."""
        [[stored]] = self.database.run(
            "select offsets from lambda.batches where generation = :generation", generation=generation
        )
        offsets = ";".join(
            f"partition:{number},offset:{json.loads(stored).get(str(number), 0)}"
            for number in range(self.site.cluster.partitions)
        )
        self.site.say(f"lambda: Spark's snapshot has {self.progress(generation):,} events. Flink starts at {offsets}")
        return self.site.java(
            self.name, "flink", "Speed", HERE / "speed.sql", self.site.events_topic, offsets, generation, self.rule
        )

    def progress(self, generation):
        query = "select coalesce(sum(events), 0) from lambda.both_layers where generation = :generation"
        return int(self.database.run(query, generation=generation)[0][0])

    def answers(self):
        return self.database.run("select * from lambda.answers")

    def change_rule(self, rule, events):
        """The rule is in batch.sql and in speed.sql. Both layers must change at the same moment."""
        self.rule = rule
        self.renew()

    def crash_batch(self):
        """The next generation replaces a batch that died."""
        batch = self.start_batch(next(self.generations))
        batch.wait_for_output("computing the batch view")
        batch.stop()
        self.renew()

    def crashes(self):
        return {"Spark": self.crash_batch, "Flink": lambda: self.speed.crash()}
