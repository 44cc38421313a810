"""Kappa: one job computes everything. For a new rule, a second version of the job reads the topic again."""

from pathlib import Path

HERE = Path(__file__).parent


class Kappa:
    name = "kappa"

    def __init__(self, site):
        self.site, self.database = site, site.database(self.name)
        self.database.run((HERE / "serving.sql").read_text())
        self.job = self.start_job(rule=1)

    def start_job(self, rule):
        application = self.site.cluster.name(f"kappa-{rule}")
        answers = self.site.cluster.create_topic(f"answers-{rule}", "cleanup.policy=compact")
        return self.site.java(self.name, "streams", "Kappa", application, self.site.events_topic, answers, rule)

    def answers(self):
        return self.database.run("select * from kappa.answers")

    def change_rule(self, rule, events):
        """The old version serves the readers until the new version has read `events` events."""
        old_job, self.job = self.job, self.start_job(rule)
        self.site.wait_for_events(f"kappa, version {rule}", events, lambda: self.progress(rule))
        self.database.run("update kappa.live set rule = :rule", rule=rule)
        old_job.stop()

    def progress(self, rule):
        return self.database.run("select coalesce(max(events), 0) from kappa.progress where rule = :rule", rule=rule)[
            0
        ][0]

    def crashes(self):
        return {"Kafka Streams": lambda: self.job.crash()}
