//! The advice for the messages that a share group drops, and the steps that keep them as dead letters.

use super::retries::set_backoff;
use super::{Advice, Case, Command, Step, name, say, say_n};
use crate::{Forecast, Group, Sample, TOPIC_NAME_BYTES_MAX};

const ACCEPTS_LETTERS: &str = "errors.deadletterqueue.group.enable=true";

impl Sample {
    pub(super) fn dropped(&self, id: &str, read: &str, messages: u64, connection: &[String]) -> Advice {
        let headline = say_n!(
            messages,
            "{group} dropped {n} message of {topic}",
            "{group} dropped {n} messages of {topic}",
            group = name(id),
            topic = name(read)
        );
        let has_letters = self.group(id).and_then(|it| it.obstacles.as_ref()).is_some_and(|it| it.has_dead_letters);
        let has_backoff = self.group(id).is_some_and(Group::has_backoff);

        let reset = Command::on_group("share-groups reset-offsets", id, connection);
        let reset = reset.option("--topic", read).flag("--to-earliest");
        let repair = say!(
            "Repair the fault that the members log. To get the dropped messages, stop the members, and reset the group. This also repeats all finished messages:"
        );

        Advice::new(headline)
            .summary(say!("dropped messages"), say!("read the member's log"))
            .because(say!("They reached `share.delivery.count.limit` without a dead letter topic. The group does not receive them again."))
            .then_all((!has_backoff).then(|| set_backoff(id, connection)))
            .then_all(if has_letters { Vec::new() } else { self.keep_dead_letters(id, read, connection) })
            .then(repair.preview(reset))
    }

    /// The topic comes before the group's setting, because a group waits for a missing dead letter topic.
    pub(super) fn keep_dead_letters(&self, id: &str, read: &str, connection: &[String]) -> Vec<Step> {
        let rules = &self.clues.dead_letters;
        // Without a prefix, the group would read its own dead letters, and fail on them forever.
        let prefix = if rules.prefix.is_empty() { "dlq." } else { &rules.prefix };
        let mut letters = format!("{prefix}{read}");
        letters.truncate(letters.floor_char_boundary(TOPIC_NAME_BYTES_MAX));

        let mut steps = Vec::new();
        if rules.needs_upgrade {
            let upgrade = Command::new("features", connection).flag("upgrade").option("--feature", "share.version=2");
            steps.push(say!("Enable dead letters in the cluster:").run(upgrade));
        }
        let words = if self.topic(&letters).is_some() { "topics alter" } else { "topics create" };
        let prepare = Command::on_topic(words, &letters, connection).option("--config", ACCEPTS_LETTERS);
        steps.push(say!("Prepare a topic for dead letters. With ACLs, an administrator may have to run this and the next command:").run(prepare));
        let enable = Command::on_group("groups alter", id, connection)
            .option("--config", format!("errors.deadletterqueue.topic.name={letters}"));
        steps.push(say!("Only if that has succeeded, send the group's failed messages there. The group would wait for a missing topic:").run(enable));
        steps
    }
}

impl Case<'_> {
    /// Drops come before each other cause, because they lower the lag.
    pub(super) fn with_drops(self, other: Advice) -> Advice {
        let Some(read) = self.group.most_dropped() else { return other };
        let mut advice = self.sample.dropped(&self.group.id, &read.topic, read.dropped, self.connection);
        if other.cause.is_some() || matches!(self.group.progress.forecast, Forecast::LosesMessages { .. }) {
            advice.evidence.extend([other.headline].into_iter().chain(other.evidence));
            advice.steps.extend(other.steps);
            advice.alternatives = other.alternatives;
        }
        advice
    }
}
