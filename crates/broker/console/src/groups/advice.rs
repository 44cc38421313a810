//! The note at the top of a group's page: the group's condition, its cause, and the steps that help.

use diagnostics::{Diagnosis, Forecast, GroupType, Lag, Problem, Reason};

use super::group::{GroupDetails, tool};
use super::progress;
use crate::prelude::*;

/// The sentences that explain a cause, and the steps that remove it.
#[derive(Default)]
struct Advice {
    causes: Vec<Markup>,
    steps: Vec<Markup>,
}

pub(super) fn render(cx: &Context, view: &GroupDetails) -> Markup {
    let mut advice =
        view.diagnosis.as_ref().map_or_else(|| undiagnosed(cx, view), |found| of_diagnosis(cx, view, found));
    if let Some(problem) = &view.problem {
        add_problem(cx, view, problem, &mut advice);
    }
    if view.idle_members > 0 {
        advice.causes.push(tn!(
            cx,
            view.idle_members,
            "{n} member has no partition, because the group has more members than partitions.",
            "{n} members have no partition, because the group has more members than partitions."
        ));
    }
    let tone = view.problem.as_ref().map_or(Tone::Plain, |problem| problem.severity().into());
    html! {
        section #problem class=(tone.and("note")) data-live {
            h2 { (headline(cx, view)) }
            @for cause in &advice.causes { p { (cause) } }
            @if !advice.steps.is_empty() {
                h3 { (t!(cx, "What to do")) }
                ol { @for step in &advice.steps { li { (step) } } }
            }
        }
    }
}

fn headline(cx: &Context, view: &GroupDetails) -> Markup {
    let lag = || progress::lag(cx, view.progress.lag);
    match view.progress.forecast {
        Forecast::LostMessages { messages } => tn!(cx, messages, "Lost {n} unread message", "Lost {n} unread messages"),
        Forecast::LosesMessages { in_ms: ..=0 } => t!(cx, "Can lose unread messages at any moment"),
        Forecast::LosesMessages { in_ms } => {
            t!(cx, "Loses unread messages in {duration}", duration = cx.duration(in_ms))
        }
        _ if matches!(view.problem, Some(Problem::SharedGroup { .. })) => t!(cx, "Two applications share this group"),
        _ if view.is_without_consumers() => t!(cx, "Not a group of consumers"),
        _ if waits_for_topics(view) => t!(cx, "Waits for topics"),
        _ if is_rebalancing(view) => t!(cx, "Rebalancing"),
        Forecast::FallingBehind => t!(cx, "Falling behind"),
        Forecast::CatchesUp { in_ms } => t!(cx, "Catches up in {duration}", duration = cx.duration(in_ms)),
        _ if view.progress.lag.is_behind() => t!(cx, "Behind by {lag}", lag = lag()),
        Forecast::NoMembers => t!(cx, "No members"),
        _ if view.progress.lag.ms().is_none() => t!(cx, "Lag unknown"),
        Forecast::KeepsUp | Forecast::Unknown { .. } => t!(cx, "Keeps up"),
    }
}

fn waits_for_topics(view: &GroupDetails) -> bool {
    &*view.state == "NotReady"
}

fn is_rebalancing(view: &GroupDetails) -> bool {
    !matches!(&*view.state, "Stable" | "Empty" | "Dead")
}

/// Explains a group that is not behind, or whose figures show no cause.
fn undiagnosed(cx: &Context, view: &GroupDetails) -> Advice {
    let cause = match view.progress.lag {
        _ if view.is_without_consumers() => t!(
            cx,
            "The members use the protocol {protocol} to divide their work. The group reads no topics, so it has no lag.",
            protocol = html! { code { (name(&view.protocol_type)) } }
        ),
        _ if waits_for_topics(view) => t!(
            cx,
            "A topic of the application is missing, or has the wrong number of partitions. The log of the application names it."
        ),
        Lag::Unknown { reason: Reason::NoCommittedOffset } if view.is_share_group() => {
            t!(cx, "The group has no start offset yet. It gets an offset when a member reads a partition.")
        }
        _ if is_rebalancing(view) => t!(cx, "The members wait for a new assignment of the partitions."),
        Lag::Unknown { reason } => unknown_lag(cx, reason),
        _ if view.members.paging.total == 0 => without_members(cx, view),
        lag if lag.is_behind() => return Advice::default(),
        _ => t!(cx, "No message has waited for more than a minute."),
    };
    Advice { causes: vec![cause], steps: Vec::new() }
}

fn unknown_lag(cx: &Context, reason: Reason) -> Markup {
    match reason {
        Reason::NoCommittedOffset => {
            t!(cx, "The group has not committed an offset. Its consumers may be new, or store their offsets elsewhere.")
        }
        Reason::OffsetBeyondEnd => t!(
            cx,
            "A committed offset is beyond the end of its partition, so the group can skip messages. Reset the offsets."
        ),
        Reason::NoTimestamp => t!(cx, "The messages have no timestamp. Only the number of unread messages is known."),
        Reason::LeaderUnavailable => {
            t!(
                cx,
                "A partition has no leader, or its leader does not answer. Check the [brokers](url).",
                url = urls::brokers()
            )
        }
        Reason::ShareCoordinatorUnavailable => t!(
            cx,
            "The share coordinator, which stores the progress of share groups, does not answer. Check the [brokers](url).",
            url = urls::brokers()
        ),
        Reason::NotMeasuredYet => t!(cx, "The broker has not measured the lag yet. It appears in a few seconds."),
    }
}

fn without_members(cx: &Context, view: &GroupDetails) -> Markup {
    if view.progress.consumed_per_second > Some(0.0) {
        t!(
            cx,
            "The offsets advance without members. Either consumers assign their partitions themselves, or the offsets were just changed."
        )
    } else {
        t!(cx, "No consumer of this group runs.")
    }
}

fn of_diagnosis(cx: &Context, view: &GroupDetails, diagnosis: &Diagnosis) -> Advice {
    match diagnosis {
        Diagnosis::NoMembers { committed_ms } => no_members(cx, view, *committed_ms),
        Diagnosis::Rebalancing { .. } => rebalancing(cx),
        Diagnosis::OtherApplication { .. } => Advice::default(),
        Diagnosis::StalledMember { client_id, host, committed_ms, stalled_partitions, partitions, .. } => {
            let cause = t!(
                cx,
                "Member {member} on {host} makes no progress in {stalled} of {partitions} partitions.",
                member = name(client_id),
                host = name(host),
                stalled = cx.count(*stalled_partitions),
                partitions = cx.count(*partitions)
            );
            let causes = [cause].into_iter().chain(last_commit(cx, *committed_ms)).collect();
            Advice { causes, steps: restart_member(cx, view, client_id) }
        }
        Diagnosis::Unassigned { topic } => unassigned(cx, view, topic),
        Diagnosis::HotPartition { topic, partition, share, .. } => hot_partition(cx, topic, *partition, *share),
        Diagnosis::TooSlow { members: 0, .. } => undiagnosed(cx, view),
        Diagnosis::TooSlow { consumed_per_second, produced_per_second, members, partitions, .. } => {
            let advice = too_slow(cx, *consumed_per_second, *produced_per_second, *members, *partitions);
            let more =
                t!(cx, "Run more members, or make them faster. A share group can use more members than partitions.");
            if view.is_share_group() { Advice { steps: vec![more], ..advice } } else { advice }
        }
        _ => undiagnosed(cx, view),
    }
}

fn last_commit(cx: &Context, committed_ms: Option<i64>) -> Option<Markup> {
    committed_ms.map(|ms| t!(cx, "Last commit: {time}.", time = cx.time(ms, Precision::Minute)))
}

fn no_members(cx: &Context, view: &GroupDetails, committed_ms: Option<i64>) -> Advice {
    let url = urls::group(&view.id).join("delete");
    // A consumer cannot continue at an offset that the topic has deleted.
    let start = if matches!(view.progress.forecast, Forecast::LostMessages { .. }) {
        t!(cx, "Start the application.")
    } else {
        t!(cx, "Start the application. It continues at the committed offsets.")
    };
    Advice {
        causes: [without_members(cx, view)].into_iter().chain(last_commit(cx, committed_ms)).collect(),
        steps: vec![start, t!(cx, "If no application needs the group any more, [delete the group](url).", url = url)],
    }
}

fn rebalancing(cx: &Context) -> Advice {
    Advice {
        causes: vec![t!(cx, "The members wait for a new assignment of the partitions.")],
        steps: vec![
            t!(cx, "If this lasts or repeats, look for members that joined recently. They restart or time out."),
            t!(
                cx,
                "If a member needs long for its messages, raise `max.poll.interval.ms` or lower `max.poll.records`."
            ),
        ],
    }
}

fn restart_member(cx: &Context, view: &GroupDetails, client_id: &str) -> Vec<Markup> {
    let url = urls::group(&view.id).join("reset");
    vec![
        t!(
            cx,
            "Read the log of {member}. It may wait for another system, or fail on the same message again and again.",
            member = name(client_id)
        ),
        if view.members.paging.total > 1 {
            t!(cx, "Restart the member. The other members take over its partitions in the meantime.")
        } else {
            t!(cx, "Restart the member.")
        },
        t!(
            cx,
            "To skip a message that always fails, stop all members and [reset the offset](url) of its partition.",
            url = url
        ),
    ]
}

fn unassigned(cx: &Context, view: &GroupDetails, topic: &str) -> Advice {
    let command = Command::new(cx, tool(view.group_type)).flag("--delete-offsets");
    let flag = if view.group_type == GroupType::Streams { "--input-topic" } else { "--topic" };
    let command = command.option("--group", &view.id).option(flag, topic);
    let delete = match view.is_share_group() {
        true => t!(cx, "Otherwise, stop all members and delete the offsets:"),
        false => t!(cx, "Otherwise, delete the offsets:"),
    };
    Advice {
        causes: vec![t!(
            cx,
            "The group has offsets for {topic}, but no member reads them.",
            topic = ui::topic_link(topic)
        )],
        steps: vec![
            t!(cx, "If the application needs this topic, add the topic to its subscription."),
            html! { (delete) (command.render(cx)) },
        ],
    }
}

fn hot_partition(cx: &Context, topic: &str, partition: i32, share: f64) -> Advice {
    let cause = t!(
        cx,
        "Partition {partition} gets {share} of the messages of {topic}. Only a single member can read it, so more members do not help.",
        partition = partition,
        share = cx.percent(share),
        topic = ui::topic_link(topic)
    );
    let url = urls::topic(topic).with("partition", partition);
    Advice {
        causes: vec![cause],
        steps: vec![
            t!(cx, "Look for a frequent key in the [messages of the partition](url).", url = url),
            t!(cx, "Let the producers use a key with more distinct values, or make the consumer faster."),
        ],
    }
}

fn too_slow(cx: &Context, consumed: f64, produced: f64, members: usize, partitions: usize) -> Advice {
    let cause = t!(
        cx,
        "The members read fewer messages than the producers write: {consumed} of {produced} a second.",
        consumed = cx.rate(consumed),
        produced = cx.rate(produced)
    );
    let step = match members_needed(consumed, produced, members, partitions) {
        Some(needed) => t!(
            cx,
            "Run at least {needed} members instead of {members}. The group can use up to {partitions}.",
            needed = cx.count(needed),
            members = cx.count(members),
            partitions = cx.count(partitions)
        ),
        None if members < partitions => t!(
            cx,
            "Run {partitions} members, so that each reads a single partition. Also make the consumers faster, or add partitions.",
            partitions = cx.count(partitions)
        ),
        None => t!(
            cx,
            "Each partition already has its own member. Make the consumers faster, or add partitions and members."
        ),
    };
    Advice { causes: vec![cause], steps: vec![step] }
}

/// Returns the number of members that read faster than the producers write, if each reads as fast as today's members.
/// `None` if there are not enough partitions for them.
fn members_needed(consumed: f64, produced: f64, members: usize, partitions: usize) -> Option<usize> {
    let needed = (members.min(partitions) as f64 * produced / consumed).floor() + 1.0;
    (needed <= partitions as f64).then_some(needed as usize)
}

fn add_problem(cx: &Context, view: &GroupDetails, problem: &Problem, advice: &mut Advice) {
    let longer_retention = |topic| {
        let url = urls::topic(topic).join("settings");
        t!(cx, "To gain time, raise the retention in the [settings of the topic](url).", url = url)
    };
    match problem {
        Problem::LosesMessages { topic, retention_ms, retention_bytes, .. } => {
            advice.causes.extend(crate::problems::retention(
                cx,
                ui::topic_link(topic),
                *retention_ms,
                *retention_bytes,
            ));
            advice.steps.push(longer_retention(topic));
        }
        Problem::LostMessages { topic, .. } => {
            let (link, url) = (ui::topic_link(topic), urls::group(&view.id).join("reset"));
            advice.causes.push(t!(cx, "Topic {topic} deleted messages before the group read them.", topic = link));
            let reset = t!(
                cx,
                "With `auto.offset.reset=latest`, the consumers also skip the remaining messages. To read them, first [reset the offsets](url) to the oldest message.",
                url = url.with("topic", topic).with("to", "oldest")
            );
            // A share group continues at the oldest message by itself.
            if !view.is_share_group() {
                advice.steps.insert(0, reset);
            }
            advice.steps.push(longer_retention(topic));
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_needs_members_that_read_faster_than_the_producers_write() {
        assert_eq!(members_needed(100.0, 150.0, 3, 12), Some(5));
        assert_eq!(members_needed(100.0, 200.0, 2, 5), Some(5));
    }

    #[test]
    fn more_members_than_partitions_are_never_suggested() {
        assert_eq!(members_needed(100.0, 200.0, 2, 4), None);
        assert_eq!(members_needed(100.0, 101.0, 8, 4), None);
        assert_eq!(members_needed(0.0, 0.0, 1, 4), None);
        assert_eq!(members_needed(0.0, 1.0, 1, 4), None);
    }
}
