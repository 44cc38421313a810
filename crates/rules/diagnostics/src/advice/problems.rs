//! The advice for each problem. The headline says what is wrong, the evidence gives the cause and the effect, and the
//! steps help.

use super::conditions::no_commit;
use super::outages::{self, restart};
use super::{Advice, Command, Sentence, Step, Value, backup, count, lake, name, number, say, say_n, witness};
use crate::problem::is_absent;
use crate::{Failing, FullTable, GrowingTopic, Lag, LowMinimum, Problem, Sample, Shortage};

/// The number of topics that get their own command in one advice.
const COMMANDS_MAX: usize = 10;

impl Sample {
    /// Returns the advice for a problem of this sample.
    /// `connection` has the words that connect a command to the cluster.
    pub fn explain(&self, problem: &Problem, connection: &[String]) -> Advice {
        match problem {
            Problem::NoController { voters, controllers, brokers, partitions, isolated } => {
                outages::no_controller(*voters, controllers, brokers, *partitions, *isolated, self.clients_work)
            }
            Problem::BrokersUnreachable { brokers, partitions } => outages::unreachable(brokers, *partitions),
            Problem::PartitionsLost { partitions, topic, partition } => {
                let is_backed_up = self.topic(topic).is_some_and(|it| it.is_backed_up);
                outages::lost(*partitions, topic, *partition, is_backed_up, connection)
            }
            Problem::HiddenFailure => outages::hidden_failure(),
            Problem::RegistryRefusesTopic { partitions } => outages::refused_schemas(*partitions, connection),
            Problem::NewTopicsRefused { replicas_min, brokers } => {
                new_topics_refused(*replicas_min, *brokers, connection)
            }
            Problem::DiskHangs { broker } => outages::hanging_disk(*broker),
            Problem::BrokerIsolated { broker } => outages::isolated(*broker),
            Problem::ControllerDown { controller, up_to_date, voters } => {
                outages::controller_down(*controller, *up_to_date, *voters)
            }
            Problem::ControllerObserves { controller } => outages::observing_controller(*controller),
            Problem::ControllerRecovering { controller } => outages::recovering_controller(*controller),
            Problem::FaultyReplicas { partitions, first } => outages::faulty_replicas(*partitions, first, connection),
            Problem::NoLeader { partitions, topic, more_topics, brokers } => {
                outages::no_leader(*partitions, topic, *more_topics, &self.stopped(brokers))
                    .because(self.witness_leads())
            }
            Problem::ProducersFail { partitions, topic, in_sync, in_sync_min, brokers } => {
                producers_fail(*partitions, topic, (*in_sync, *in_sync_min), &self.stopped(brokers))
            }
            Problem::BrokerDown { broker, since_ms, partitions, in_sync, replicas, clients_work } => {
                let missing = (*partitions > 0).then_some((*partitions, *in_sync, *replicas));
                broker_down(*broker, self.time(*since_ms), missing, *clients_work).because(self.witness_helps())
            }
            Problem::WitnessAway { witness, partitions } => witness::away(*witness, *partitions),
            Problem::WitnessFull { witness, partitions } => witness::full(*witness, *partitions),
            Problem::WitnessFills { witness, partitions, in_ms } => witness::fills(*witness, *partitions, *in_ms),
            Problem::TakenOver => witness::taken_over(),
            Problem::DiskFailed { broker, path, error, since_ms, partitions } => {
                disk_failed(*broker, path, error, self.time(*since_ms), *partitions)
            }
            Problem::DiskFull { broker, path, partitions } => disk_full(*broker, path, *partitions),
            Problem::DiskNearlyFull { broker, path, free_bytes } => disk_nearly_full(*broker, path, *free_bytes),
            Problem::DiskFills { broker, path, in_ms, growth_bytes_per_day, growing_topic, spare_disk } => {
                let growth = growth(*growth_bytes_per_day, growing_topic.as_ref());
                disk_fills(*broker, path, *in_ms, growth, spare_disk.as_ref())
            }
            Problem::BackupLate { topic, lag_ms } => backup::late(topic, *lag_ms),
            Problem::TableStalled { topic } => lake::stalled(topic, connection),
            Problem::CompactionWaits { topic, table_group } => lake::awaited(topic, table_group.as_deref(), connection),
            Problem::OldView { view, more_views } => super::views::old(view, *more_views, connection),
            Problem::ViewHoldsCompaction { topic } => super::views::awaited(topic, connection),
            Problem::TierFails { broker, error } => tier_fails(*broker, error),
            Problem::BudgetExhausted { broker, shortage } => budget_exhausted(*broker, shortage),
            Problem::TokensRefused { broker, listener } => tokens_refused(*broker, listener),
            Problem::StateRefused { broker, table } => state_refused(*broker, table, connection),
            Problem::LosesMessages { group, topic, in_ms, lag, retention_ms, retention_bytes, is_abandoned } => self
                .loses_messages(group, *in_ms)
                .because(behind(*lag))
                .because(retention(topic, *retention_ms, *retention_bytes))
                .then(prevent_loss(group, *is_abandoned, connection)),
            Problem::LostMessages { group, topic, messages, since_ms, is_abandoned } => {
                lost_messages(group, topic, *messages, self.time(*since_ms)).then(prevent_loss(
                    group,
                    *is_abandoned,
                    connection,
                ))
            }
            Problem::DroppedMessages { group, topic, messages } => self.dropped(group, topic, *messages, connection),
            &Problem::FailingMessage {
                ref group,
                ref topic,
                partition,
                offset,
                deliveries,
                messages,
                has_limit,
                stops_partition,
            } => {
                let failing = Failing { offset, deliveries, messages, has_limit, stops_partition };
                self.failing(group, topic, partition, failing, connection)
            }
            Problem::UnknownLag { group, topic, partition } => {
                Advice::new(say!("The lag of {group} is unknown", group = name(group)))
                    .because(no_commit(topic, *partition))
                    .then(say!("Find the cause:").run(Command::on_group("lag", group, connection)))
            }
            Problem::SingleCopy { topics, topic } => self.single_copy(*topics, topic, connection),
            Problem::GroupIdCollision { group, first, second } => group_id_collision(group, first, second),
        }
    }

    fn single_copy(&self, count: usize, first: &str, connection: &[String]) -> Advice {
        let mut advice = Advice::new(say_n!(
            count,
            "One lost disk can lose messages of topic {topic}",
            "One lost disk can lose messages of {n} topics, such as {topic}",
            topic = name(first)
        ))
        .because(say!("With one replica or `min.insync.replicas=1`, an acknowledged message can have a single copy."));

        let replicas = self.brokers.len().min(if self.witnesses.is_empty() { 3 } else { 2 });
        if replicas == 2 && self.witnesses.is_empty() {
            advice = advice.because(say!(
                "A minimum of 2 stops `acks=all` while one of two brokers is down, so first add a broker or a witness."
            ));
        }

        let topics = self.topics.iter().filter(|topic| topic.has_single_copy());
        if topics.clone().flat_map(|topic| &topic.partitions).any(|it| usize::from(it.replicas) < replicas) {
            let rebalance = Command::new("rebalance", connection).option("--min-replicas", replicas).flag("--execute");
            advice = advice.then(say!("Add replicas:").run(rebalance));
        }

        let minimum = "min.insync.replicas=2";
        if topics.clone().any(|topic| topic.low_minimum == Some(LowMinimum::OfCluster)) {
            let raise = Command::new("configs", connection).flag("--alter").option("--add-config", minimum);
            advice = advice.then(say!("Raise the minimum of the cluster:").run(raise.flag("--broker-defaults")));
        }
        for topic in topics.filter(|topic| topic.low_minimum == Some(LowMinimum::OfTopic)).take(COMMANDS_MAX) {
            let text = say!("Raise the minimum of topic {topic}:", topic = name(&topic.name));
            let alter = Command::on_topic("topics alter", &topic.name, connection);
            advice = advice.then(text.run(alter.option("--config", minimum)));
        }
        advice
    }

    /// Returns those of the brokers that do not run, or all of them if they all run.
    fn stopped(&self, brokers: &[i32]) -> Vec<i32> {
        let stopped: Vec<i32> = brokers.iter().copied().filter(|id| is_absent(self, *id)).collect();
        if stopped.is_empty() { brokers.to_vec() } else { stopped }
    }

    fn time(&self, ms: Option<i64>) -> Option<Value> {
        ms.map(|ms| Value::Time(ms, self.at_ms.saturating_sub(ms)))
    }

    /// The headline names the cause of the lag, if it is known.
    fn loses_messages(&self, id: &str, in_ms: i64) -> Advice {
        let diagnosed = self.group(id).map(|group| self.advice(group, &[])).filter(|advice| advice.cause.is_some());
        let group = name(id);
        let time = Value::Duration(in_ms);
        match (diagnosed.map(|advice| Advice::new(advice.headline)), in_ms) {
            (None, ..1000) => Advice::new(say!("{group} can lose unread messages at any moment", group = group)),
            (None, _) => Advice::new(say!("{group} will lose unread messages in {time}", group = group, time = time)),
            (Some(cause), ..1000) => {
                cause.because(say!("{group} can lose unread messages at any moment.", group = group))
            }
            (Some(cause), _) => {
                cause.because(say!("{group} will lose unread messages in {time}.", group = group, time = time))
            }
        }
    }
}

fn producers_fail(partitions: usize, topic: &str, (in_sync, min): (u16, u16), brokers: &[i32]) -> Advice {
    Advice::new(say_n!(partitions, "Producers to {n} partition fail", "Producers to {n} partitions fail"))
        .because(say_n!(
            in_sync,
            "Only {n} replica of topic {topic} is in sync, and `min.insync.replicas` is {min}.",
            "Only {n} replicas of topic {topic} are in sync, and `min.insync.replicas` is {min}.",
            topic = name(topic),
            min = number(min)
        ))
        .because(say!("The leaders reject messages with `acks=all`."))
        .then(if brokers.is_empty() { say!("Lower the setting, or add replicas.") } else { restart(brokers) })
}

fn new_topics_refused(replicas_min: usize, brokers: usize, connection: &[String]) -> Advice {
    let lowered = format!("yeoul.topic.replicas.min={brokers}");
    let lower = Command::new("configs", connection).flag("--alter").option("--add-config", lowered);

    Advice::new(say!("The cluster refuses each new topic"))
        .because(say_n!(
            brokers,
            "`yeoul.topic.replicas.min` is {min}, but the cluster has only {n} broker.",
            "`yeoul.topic.replicas.min` is {min}, but the cluster has only {n} brokers.",
            min = count(replicas_min as u64)
        ))
        .then(say!("Add brokers, or lower the minimum:").run(lower.flag("--broker-defaults")))
}

/// `missing` has the number of its partitions, and the in-sync replicas and all replicas of the most affected one.
fn broker_down(id: i32, since: Option<Value>, missing: Option<(usize, u16, u16)>, clients_work: bool) -> Advice {
    let mut advice = Advice::new(match since {
        Some(time) => say!("Broker {id} is down since {time}", id = number(id), time = time),
        None => say!("Broker {id} is down", id = number(id)),
    });
    if let Some((partitions, some, all)) = missing {
        advice = advice
            .because(say_n!(partitions, "{n} partition lacks a replica.", "{n} partitions lack a replica."))
            .because(say!(
                "The most affected partition has {some} of {all} replicas in sync.",
                some = number(some),
                all = number(all)
            ))
            .because(clients_work.then(|| say!("Producers and consumers work.")));
    }

    advice
        .then(restart(&[id]))
        .then(say!("If it runs, check for a paused process, a broken network or a hanging disk."))
}

/// `name` would remove the end of a long text. But an error ends with its cause and its remedy, so remove the middle.
pub(super) fn error_text(error: &str) -> Value {
    let head = error.floor_char_boundary(70);
    let tail = error.floor_char_boundary(error.len().saturating_sub(170));
    let error = if head < tail { format!("{}…{}", &error[..head], &error[tail..]) } else { error.to_owned() };
    name(error.trim_end_matches('.'))
}

fn tier_fails(id: i32, error: &str) -> Advice {
    Advice::new(say!("Tiered storage fails on broker {id}", id = number(id)))
        .because(say!("Error: {error}.", error = error_text(error)))
        .because(say!("Reads of tiered messages can fail. Messages stay on the local disks until their upload works."))
}

fn disk_failed(id: i32, path: &str, error: &str, since: Option<Value>, partitions: usize) -> Advice {
    Advice::new(say!("Disk {path} of broker {id} failed", path = name(path), id = number(id)))
        .because(match since {
            Some(time) => say!("Error at {time}: {error}.", time = time, error = name(error)),
            None => say!("Error: {error}.", error = name(error)),
        })
        .because(say_n!(partitions, "It held {n} replica.", "It held {n} replicas."))
        .then(say!("Replace the disk, then restart broker {id}.", id = number(id)))
}

fn disk_full(id: i32, path: &str, partitions: usize) -> Advice {
    Advice::new(say!("Disk {path} of broker {id} is full", path = name(path), id = number(id))).because(say_n!(
        partitions,
        "Producers to {n} partition fail. Delete messages or add space.",
        "Producers to {n} partitions fail. Delete messages or add space."
    ))
}

fn disk_nearly_full(id: i32, path: &str, free_bytes: u64) -> Advice {
    Advice::new(say!("Disk {path} of broker {id} is nearly full", path = name(path), id = number(id)))
        .because(say!("It has only {size} free. Delete messages or add space.", size = Value::Bytes(free_bytes)))
}

fn disk_fills(id: i32, path: &str, in_ms: i64, growth: Sentence, spare: Option<&(String, u64)>) -> Advice {
    let path = name(path);
    let time = Value::Duration(in_ms);
    let spare =
        spare.map(|(path, free)| say!("Disk {path} has {size} free.", path = name(path), size = Value::Bytes(*free)));
    Advice::new(say!("Disk {path} of broker {id} is full in {time}", path = path, id = number(id), time = time))
        .because(growth)
        .because(spare)
}

fn growth(bytes_per_day: i64, topic: Option<&GrowingTopic>) -> Sentence {
    let Some(GrowingTopic { topic, bytes_per_day: of_topic, never_deletes }) = topic else {
        return say!("Its used space grows by {size} a day.", size = Value::Bytes(bytes_per_day.unsigned_abs()));
    };
    let topic = name(topic);
    let size = Value::Bytes(*of_topic);
    if *never_deletes {
        say!("{topic} adds {size} a day and never deletes messages.", topic = topic, size = size)
    } else {
        say!("{topic} adds {size} a day.", topic = topic, size = size)
    }
}

fn budget_exhausted(id: i32, shortage: &Shortage) -> Advice {
    let amount = |units: u64| if shortage.budget == "requests" { count(units) } else { Value::Bytes(units) };
    let headline = say!(
        "Clients exhausted the budget `{budget}` of broker {id}",
        budget = name(&shortage.budget),
        id = number(id)
    );
    let holder = say!(
        "During the last 5 minutes, client {client} ({principal}, {address}) held the largest part: {held} of {max}.",
        client = name(&shortage.client_id),
        principal = name(&shortage.principal),
        address = name(&shortage.address),
        held = amount(shortage.holder_used.min(shortage.max)),
        max = amount(shortage.max)
    );
    let remedy = match &*shortage.budget {
        "response_bytes" => say!("Check that the client reads its responses, or give the broker more memory."),
        "requests" => {
            say!("Check the client, or raise `queued.max.requests` in server.properties and restart the broker.")
        }
        _ => say!("Check the client, or raise `queued.max.request.bytes` in server.properties and restart the broker."),
    };

    Advice::new(headline).because(holder).then(remedy)
}

fn tokens_refused(id: i32, listener: &str) -> Advice {
    let remedy = say!(
        "Set `yeoul.sasl.oauthbearer.groups.claim`, and restart the broker. To accept tokens without their groups, set `yeoul.sasl.oauthbearer.allow.unverified.groups=true` instead."
    );
    Advice::new(say!("The listener `{listener}` of broker {id} refuses OAuth tokens", listener = name(listener), id = number(id)))
        .because(say!("An ACL has a denial for a group of users, but this listener does not read the groups in a token. Only the tokens of super users work."))
        .then(remedy)
}

fn state_refused(id: i32, table: &FullTable, connection: &[String]) -> Advice {
    let doubled = format!("{}={}", table.setting, table.bytes_max.saturating_mul(2));
    let alter = Command::new("configs", connection).flag("--alter").option("--broker", id);
    let remedy = say!(
        "Stop the client that creates too much state. If the load is intended and the broker has free memory, raise the limit:"
    );

    Advice::new(say!("The table `{table}` of broker {id} refuses clients", table = name(&table.name), id = number(id)))
        .because(say!(
            "During the last 5 minutes, {principal} had no room for new state. The table has a limit of {max}.",
            principal = name(&table.principal),
            max = Value::Bytes(table.bytes_max)
        ))
        .then(remedy.run(alter.option("--add-config", doubled)))
}

fn lost_messages(group: &str, topic: &str, messages: u64, since: Option<Value>) -> Advice {
    Advice::new(say_n!(
        messages,
        "{group} lost {n} unread message",
        "{group} lost {n} unread messages",
        group = name(group)
    ))
    .because(match since {
        Some(time) => say!("Topic {topic} deleted them between {time} and now.", topic = name(topic), time = time),
        None => say!("Topic {topic} deleted them before the group read them.", topic = name(topic)),
    })
}

fn group_id_collision(group: &str, first: &str, second: &str) -> Advice {
    Advice::new(say!("Two applications share group {group}", group = name(group))).because(say!(
        "{first} and {second} each get a part of the messages. Give each its own `group.id`.",
        first = name(first),
        second = name(second)
    ))
}

fn behind(lag: Lag) -> Option<Sentence> {
    match lag {
        Lag::Exact { ms } => Some(say!("It is {time} behind.", time = Value::Duration(ms))),
        Lag::About { ms } => Some(say!("It is about {time} behind.", time = Value::Duration(ms))),
        Lag::Unknown { .. } => None,
    }
}

/// Names the limit at which a topic deletes messages.
fn retention(topic: &str, ms: Option<i64>, bytes: Option<u64>) -> Option<Sentence> {
    Some(match ms {
        Some(ms) => {
            say!("Topic {topic} deletes messages after {time}.", topic = name(topic), time = Value::Duration(ms))
        }
        None => say!(
            "Topic {topic} deletes the oldest messages of a partition above {size}.",
            topic = name(topic),
            size = Value::Bytes(bytes?)
        ),
    })
}

fn prevent_loss(group: &str, is_abandoned: bool, connection: &[String]) -> Step {
    if is_abandoned {
        say!("The group has no members. Start its consumers, or delete it.").into()
    } else {
        say!("Remove the cause, or raise the retention. This command shows the cause and its remedy:")
            .run(Command::on_group("lag", group, connection))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_advice_for_a_running_group_that_loses_messages_leads_to_its_cause() {
        assert_eq!(prevent_loss("billing", false, &[]).command.unwrap().to_string(), "yeoul lag billing");
    }

    #[test]
    fn the_advice_for_a_broker_that_is_down_needs_no_answer_from_it() {
        let steps = format!("{:?}", broker_down(2, None, None, true).steps);
        assert!(steps.contains("paused") && !steps.contains("console"), "{steps}");
    }
}
