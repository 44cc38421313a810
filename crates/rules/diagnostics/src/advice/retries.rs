//! The advice for the messages that wait or keep failing in a share group, and the step that lets them wait.

use std::sync::Arc;

use super::{Advice, Case, Command, Sentence, Step, count, name, number, say, say_n, topic};
use crate::{Failing, Forecast, Sample};

/// The command leaves the delivery limit alone. The group may have a higher one, or the broker may permit no more.
const BACKOFF: &str = "yeoul.share.retry.backoff.ms=1000,10000,60000";

pub(super) fn set_backoff(id: &str, connection: &[String]) -> Step {
    let command = Command::on_group("groups alter", id, connection);
    say!("Let failed messages wait before each retry. Five deliveries then last two minutes. For longer outages, also raise `share.delivery.count.limit`. With ACLs, you need `AlterConfigs` on the group:")
        .run(command.option("--config", BACKOFF))
}

impl Sample {
    pub(super) fn failing(
        &self,
        id: &str,
        read: &Arc<str>,
        partition: i32,
        failing: Failing,
        connection: &[String],
    ) -> Advice {
        let mut advice =
            Advice::new(say!("A message of {topic} keeps failing in {group}", topic = topic(read), group = name(id)))
                .summary(say!("failing message"), say!("read the member's log"))
                .because(say!(
                    "The message at offset {offset} of partition {partition} has failed {count} deliveries.",
                    offset = number(failing.offset),
                    partition = number(partition),
                    count = number(failing.deliveries)
                ));
        if failing.messages > 1 {
            advice = advice
                .because(say!("In this partition, {count} messages keep failing.", count = count(failing.messages)));
        }
        if failing.stops_partition {
            advice = advice
                .because(say!("The partition has reached its limit of incomplete messages, and delivers no new ones."));
        }

        let show = Command::on_topic("consume", read, connection).option("--partition", partition);
        let show = show.option("--offset", failing.offset).option("--max-messages", 1);
        advice = advice.then(
            say!("Repair the fault that the members log, or let them reject the message. This command shows it:")
                .run(show),
        );
        if failing.has_limit {
            return advice;
        }
        advice
            .because(say!("The group retries without end. With a dead letter topic, it moves a message there after five deliveries."))
            .then_all(self.keep_dead_letters(id, read, connection))
    }
}

impl Case<'_> {
    /// A message that keeps failing is the cause if it stops its partition, or if the group has no other.
    pub(super) fn with_failing(self, mut other: Advice) -> Advice {
        let Some((read, partition, failing)) = self.group.most_failing() else { return other };
        let advice = self.sample.failing(&self.group.id, read, partition, failing, self.connection);
        let is_losing = matches!(self.group.progress.forecast, Forecast::LosesMessages { .. });
        if (other.cause.is_none() || failing.stops_partition) && !is_losing {
            return advice;
        }

        other.evidence.extend([advice.headline].into_iter().chain(advice.evidence));
        other.then_all(advice.steps)
    }

    /// Names the message that causes a large lag although the group has no backlog.
    pub(super) fn straggler(self) -> Option<Sentence> {
        let behind = self.group.partitions().filter(|(_, read)| read.lag.is_behind() && read.has_only_stragglers());
        let (read, oldest) = behind.max_by_key(|(_, read)| read.lag.ms())?;
        let offset = oldest.overtaken?;
        Some(say!(
            "In partition {partition} of {topic}, newer messages have passed the incomplete message at offset {offset}.",
            partition = number(oldest.partition),
            topic = topic(&read.topic),
            offset = number(offset)
        ))
    }

    pub(super) fn waiting(self) -> Option<Sentence> {
        match self.group.waiting() {
            Some(0) => None,
            Some(messages) => Some(say_n!(
                messages,
                "{n} failed message waits for its retry.",
                "{n} failed messages wait for their retry."
            )),
            // The leaders load the state only for members.
            None if self.group.members.is_empty() => None,
            None => Some(say!("The number of messages that wait for a retry is unknown.")),
        }
    }

    pub(super) fn retries(self, read: &Arc<str>, partition: i32, is_blocking: bool) -> Advice {
        let advice = Advice::new(say!("{group} waits to retry failed messages", group = self.name()))
            .summary(say!("waiting retries"), say!("read the member's log"))
            .then(say!("Repair the fault that the members log. The group retries the messages by itself, and more members do not help."));
        if !is_blocking {
            return advice;
        }

        let effect = if self.group.orders_keys() {
            say!(
                "In partition {partition} of {topic}, each waiting message blocks its key. After `share.partition.max.record.locks` offsets, it blocks the whole partition.",
                partition = number(partition),
                topic = topic(read)
            )
        } else {
            say!(
                "In partition {partition} of {topic}, waiting messages fill the limit of locks, so new messages must wait too.",
                partition = number(partition),
                topic = topic(read)
            )
        };
        advice.because(effect).or([say!("If some messages can never succeed, let the members reject them. Otherwise, shorten `yeoul.share.retry.backoff.ms`, or raise `share.partition.max.record.locks`.")])
    }
}
