//! The texts of problems. A title says what is wrong; the detail gives the cause and the next step.

use diagnostics::{GrowingTopic, Lag, Problem, Severity, Shortage};

use crate::groups::advice;
use crate::prelude::*;

/// The brokers that a sentence names.
const BROKERS_MAX: usize = 8;

impl From<Severity> for Tone {
    fn from(severity: Severity) -> Tone {
        if severity == Severity::Critical { Tone::Critical } else { Tone::Warning }
    }
}

/// Returns one line without a link. For a group that will lose messages, it names the cause.
pub(crate) fn title(cx: &Context, problem: &Problem) -> Markup {
    cause(cx, problem).unwrap_or_else(|| effect(cx, problem))
}

fn cause(cx: &Context, problem: &Problem) -> Option<Markup> {
    let (Problem::LosesMessages { group, .. }, Some(sample)) = (problem, cx.loaded_sample()) else { return None };
    let advice = sample.advice(sample.group(group)?, &[]);
    advice.cause.map(|_| plain(&advice::sentence(cx, group, &advice.headline)).render())
}

fn effect(cx: &Locale, problem: &Problem) -> Markup {
    match problem {
        Problem::NoLeader { partitions, .. } => {
            tn!(cx, *partitions, "{n} partition has no leader", "{n} partitions have no leader")
        }
        Problem::ProducersFail { partitions, .. } => {
            tn!(cx, *partitions, "Producers to {n} partition fail", "Producers to {n} partitions fail")
        }
        Problem::DiskFailed { broker, path, .. } => {
            t!(cx, "Disk {path} of broker {id} failed", path = path, id = broker)
        }
        Problem::DiskFull { broker, path, .. } => {
            t!(cx, "Disk {path} of broker {id} is full", path = path, id = broker)
        }
        Problem::DiskNearlyFull { broker, path, .. } => {
            t!(cx, "Disk {path} of broker {id} is nearly full", path = path, id = broker)
        }
        Problem::DiskFills { broker, path, in_ms, .. } => {
            t!(cx, "Disk {path} of broker {id} is full in {time}", path = path, id = broker, time = cx.duration(*in_ms))
        }
        Problem::LosesMessages { group, in_ms: ..1000, .. } => {
            t!(cx, "{group} can lose unread messages at any moment", group = name(group))
        }
        Problem::LosesMessages { group, in_ms, .. } => {
            t!(cx, "{group} loses unread messages in {time}", group = name(group), time = cx.duration(*in_ms))
        }
        Problem::LostMessages { group, messages, .. } => {
            tn!(
                cx,
                *messages,
                "{group} lost {n} unread message",
                "{group} lost {n} unread messages",
                group = name(group)
            )
        }
        Problem::BrokerDown { broker, since_ms: Some(ms), .. } => {
            t!(cx, "Broker {id} is down since {time}", id = broker, time = cx.time(*ms, Precision::Minute))
        }
        Problem::BrokerDown { broker, .. } => t!(cx, "Broker {id} is down", id = broker),
        Problem::BudgetExhausted { broker, shortage } => {
            t!(cx, "Clients exhausted the budget `{budget}` of broker {id}", budget = shortage.budget, id = broker)
        }
        Problem::SharedGroup { group, .. } => t!(cx, "Two applications share group {group}", group = name(group)),
    }
}

/// Names the limit at which a topic deletes messages.
fn retention(cx: &Locale, topic: Markup, ms: Option<i64>, bytes: Option<u64>) -> Option<Markup> {
    Some(match ms {
        Some(ms) => t!(cx, "Topic {topic} deletes messages after {time}.", topic = topic, time = cx.duration(ms)),
        None => {
            let size = cx.bytes(bytes?);
            t!(cx, "Topic {topic} deletes the oldest messages of a partition above {size}.", topic = topic, size = size)
        }
    })
}

/// Returns the sentences below the title.
pub(crate) fn detail(cx: &Context, problem: &Problem) -> Markup {
    let sentences = match problem {
        Problem::NoLeader { topic, more_topics, brokers, .. } => {
            vec![failing_clients(cx, topic, *more_topics), restart(cx, brokers)]
        }
        Problem::ProducersFail { topic, in_sync, in_sync_min, brokers, .. } => vec![
            tn!(
                cx,
                *in_sync,
                "Only {n} replica of topic {topic} is in sync, and `min.insync.replicas` is {min}.",
                "Only {n} replicas of topic {topic} are in sync, and `min.insync.replicas` is {min}.",
                topic = name(topic),
                min = in_sync_min
            ),
            t!(cx, "The leaders reject messages with `acks=all`."),
            if brokers.is_empty() { t!(cx, "Lower the setting, or add replicas.") } else { restart(cx, brokers) },
        ],
        Problem::DiskFailed { broker, error, since_ms, partitions, .. } => vec![
            match since_ms {
                Some(ms) => t!(cx, "Error at {time}: {error}.", time = cx.time(*ms, Precision::Minute), error = error),
                None => t!(cx, "Error: {error}.", error = error),
            },
            tn!(cx, *partitions, "It held {n} replica.", "It held {n} replicas."),
            t!(cx, "Replace the disk, then restart broker {id}.", id = broker),
        ],
        Problem::DiskFull { partitions, .. } => vec![tn!(
            cx,
            *partitions,
            "Producers to {n} partition fail. Delete messages or add space.",
            "Producers to {n} partitions fail. Delete messages or add space."
        )],
        Problem::DiskNearlyFull { free_bytes, .. } => {
            vec![t!(cx, "It has only {size} free. Delete messages or add space.", size = cx.bytes(*free_bytes))]
        }
        Problem::DiskFills { growth_bytes_per_day, growing_topic, spare_disk, .. } => {
            let spare = |(path, free): &(String, u64)| {
                t!(cx, "Disk {path} has {size} free.", path = path, size = cx.bytes(*free))
            };
            [growth(cx, *growth_bytes_per_day, growing_topic.as_ref())]
                .into_iter()
                .chain(spare_disk.iter().map(spare))
                .collect()
        }
        Problem::LosesMessages { topic, lag, retention_ms, retention_bytes, is_abandoned, .. } => {
            let deletes = retention(cx, name(topic), *retention_ms, *retention_bytes);
            let loss = cause(cx, problem).map(|_| html! { (effect(cx, problem)) "." });
            [loss, behind(cx, *lag), deletes, Some(prevent_loss(cx, *is_abandoned))].into_iter().flatten().collect()
        }
        Problem::LostMessages { topic, since_ms, is_abandoned, .. } => {
            let deleted = match since_ms {
                Some(ms) => t!(
                    cx,
                    "Topic {topic} deleted them between {time} and now.",
                    topic = name(topic),
                    time = cx.time(*ms, Precision::Minute)
                ),
                None => t!(cx, "Topic {topic} deleted them before the group read them.", topic = name(topic)),
            };
            vec![deleted, prevent_loss(cx, *is_abandoned)]
        }
        Problem::BrokerDown { broker, partitions: 0, .. } => vec![restart(cx, &[*broker])],
        Problem::BrokerDown { broker, partitions, in_sync, replicas, clients_work, .. } => {
            let works = clients_work.then(|| t!(cx, "Producers and consumers work."));
            let missing = missing_replicas(cx, *partitions, *in_sync, *replicas);
            missing.into_iter().chain(works).chain([restart(cx, &[*broker])]).collect()
        }
        Problem::BudgetExhausted { shortage, .. } => vec![holder(cx, shortage), relieve(cx, &shortage.budget)],
        Problem::SharedGroup { first, second, .. } => vec![t!(
            cx,
            "{first} and {second} each get a part of the messages. Give each its own `group.id`.",
            first = name(first),
            second = name(second)
        )],
    };
    html! { @for (index, sentence) in sentences.iter().enumerate() { @if index > 0 { " " } (sentence) } }
}

fn holder(cx: &Locale, shortage: &Shortage) -> Markup {
    let amount = |units: u64| if shortage.budget == "requests" { cx.count(units) } else { cx.bytes(units) };
    t!(
        cx,
        "During the last 5 minutes, client {client} ({principal}, {address}) held the largest part: {held} of {max}.",
        client = name(&shortage.client_id),
        principal = name(&shortage.principal),
        address = shortage.address,
        held = amount(shortage.holder_used.min(shortage.max)),
        max = amount(shortage.max)
    )
}

fn relieve(cx: &Locale, budget: &str) -> Markup {
    match budget {
        "response_bytes" => t!(cx, "Check that the client reads its responses, or give the broker more memory."),
        "requests" => {
            t!(cx, "Check the client, or raise `queued.max.requests` in server.properties and restart the broker.")
        }
        _ => {
            t!(cx, "Check the client, or raise `queued.max.request.bytes` in server.properties and restart the broker.")
        }
    }
}

fn failing_clients(cx: &Locale, topic: &str, more_topics: usize) -> Markup {
    if more_topics == 0 {
        return t!(cx, "Producers and consumers of {topic} fail.", topic = name(topic));
    }
    tn!(
        cx,
        more_topics,
        "Producers and consumers of {topic} and {n} more topic fail.",
        "Producers and consumers of {topic} and {n} more topics fail.",
        topic = name(topic)
    )
}

/// `in_sync` and `replicas` describe the partition with the fewest replicas in sync.
fn missing_replicas(
    cx: &Locale,
    partitions: usize,
    in_sync: impl maud::Render,
    replicas: impl maud::Render,
) -> [Markup; 2] {
    [
        tn!(cx, partitions, "{n} partition lacks a replica.", "{n} partitions lack a replica."),
        t!(cx, "The most affected partition has {some} of {all} replicas in sync.", some = in_sync, all = replicas),
    ]
}

fn restart(cx: &Locale, brokers: &[i32]) -> Markup {
    match brokers {
        [] => t!(cx, "Check the brokers and their disks."),
        [id] => t!(cx, "Start broker {id}, or check its log.", id = id),
        _ => t!(cx, "Start the brokers {ids}, or check their logs.", ids = broker_ids(brokers)),
    }
}

/// Returns a list such as `2, 3`.
pub(crate) fn broker_ids(brokers: &[i32]) -> String {
    let ids: Vec<_> = brokers.iter().take(BROKERS_MAX).map(i32::to_string).collect();
    ids.join(", ") + if brokers.len() > BROKERS_MAX { ", …" } else { "" }
}

fn growth(cx: &Locale, bytes_per_day: i64, topic: Option<&GrowingTopic>) -> Markup {
    let Some(GrowingTopic { topic, bytes_per_day: of_topic, never_deletes }) = topic else {
        return t!(cx, "Its used space grows by {size} a day.", size = cx.bytes(bytes_per_day));
    };
    let (topic, size) = (name(topic), cx.bytes(*of_topic));
    if *never_deletes {
        t!(cx, "{topic} adds {size} a day and never deletes messages.", topic = topic, size = size)
    } else {
        t!(cx, "{topic} adds {size} a day.", topic = topic, size = size)
    }
}

fn behind(cx: &Locale, lag: Lag) -> Option<Markup> {
    match lag {
        Lag::Exact { ms } => Some(t!(cx, "It is {time} behind.", time = cx.duration(ms))),
        Lag::About { ms } => Some(t!(cx, "It is about {time} behind.", time = cx.duration(ms))),
        Lag::Unknown { .. } => None,
    }
}

fn prevent_loss(cx: &Locale, is_abandoned: bool) -> Markup {
    if is_abandoned {
        t!(cx, "The group has no members. Start its consumers, or delete it.")
    } else {
        t!(cx, "Check the consumers, or raise the retention.")
    }
}

/// Returns the page that explains a problem.
pub(crate) fn url(problem: &Problem) -> Url {
    match problem {
        Problem::NoLeader { topic, .. } | Problem::ProducersFail { topic, .. } => urls::topic(topic).join("partitions"),
        Problem::BrokerDown { .. } | Problem::BudgetExhausted { .. } => urls::brokers(),
        _ => problem.group().map_or_else(|| urls::brokers().fragment("disks"), urls::group),
    }
}

/// Returns the list of problems, with a link for each.
pub(crate) fn list<'a>(cx: &Context, problems: impl IntoIterator<Item = &'a Problem>) -> Markup {
    let items = html! {
        @for problem in problems {
            li class=[Tone::from(problem.severity()).class()] {
                p {
                    span.sr { @if problem.severity() == Severity::Critical { (t!(cx, "Critical:")) } @else { (t!(cx, "Warning:")) } " " }
                    a href=(url(problem)) { (title(cx, problem)) }
                }
                p.more { (detail(cx, problem)) }
            }
        }
    };
    html! { ul.problems #problems data-live hidden[items.0.is_empty()] { (items) } }
}

/// A problem with its texts.
#[derive(Serialize, JsonSchema)]
pub(crate) struct DescribedProblem {
    severity: Severity,
    /// Says what is wrong.
    title: String,
    /// Gives the cause and the next step.
    detail: String,
    /// The path of the page that explains the problem.
    page: String,
    pub(crate) facts: Problem,
}

impl DescribedProblem {
    pub(crate) fn new(cx: &Context, problem: &Problem) -> DescribedProblem {
        let (title, detail) = (plain(&title(cx, problem)), plain(&detail(cx, problem)));
        DescribedProblem {
            severity: problem.severity(),
            title,
            detail,
            page: url(problem).to_string(),
            facts: problem.clone(),
        }
    }
}
