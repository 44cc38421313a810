//! Formats a plan and its progress (pure).

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::{Value, json};
use yeoul_tools::terminal::columns::{aligned, or_missing};
use yeoul_tools::terminal::units::{counted, size, span};

use super::plan::{BrokerPlan, Load, Move, Plan};
use super::throttles::Rates;

const TITLES: [&str; 8] = ["BROKER", "RACK", "STATE", "REPLICAS", "LEADERS", "SIZE", "WRITES/S", "LEADER-WRITES/S"];

/// The work of some moves.
#[derive(Clone, Copy, Debug, Default)]
pub struct Effort {
    /// The number of partitions that change their brokers.
    pub moves: usize,
    pub bytes: u64,
    /// The time that the busiest broker needs at its throttle.
    pub seconds: f64,
}

impl Effort {
    /// Sums the remaining work.
    pub fn of<'a>(moves: impl Iterator<Item = &'a Move>, rates: &Rates) -> Effort {
        let mut effort = Effort::default();
        let mut sent = BTreeMap::<i32, u64>::new();
        let mut received = BTreeMap::<i32, u64>::new();
        for it in moves.filter(|it| it.changes_brokers()) {
            let bytes = it.remaining_bytes();
            effort.moves += 1;
            effort.bytes += bytes;
            if let Some(id) = &it.before.leader {
                *sent.entry(*id).or_default() += bytes;
            }
            for id in it.added() {
                *received.entry(id).or_default() += bytes / it.added().count() as u64;
            }
        }

        let sending = sent.iter().map(|(id, bytes)| *bytes as f64 / rates.sending(*id) as f64);
        let receiving = received.iter().map(|(id, bytes)| *bytes as f64 / rates.receiving(*id) as f64);
        Effort { seconds: sending.chain(receiving).fold(0.0, f64::max), ..effort }
    }
}

/// Returns the table of the brokers, and a summary.
pub fn text(plan: &Plan, rates: &Rates) -> String {
    let rows = plan.brokers.iter().map(|(id, broker)| row(*id, broker));
    format!("{}\n{}", aligned(TITLES, rows), summary(plan, rates))
}

fn row(id: i32, broker: &BrokerPlan) -> Vec<String> {
    let cells = |it: Load| {
        [it.replicas.to_string(), it.leaders.to_string(), size(it.bytes), size(it.traffic), size(it.leader_traffic)]
    };
    let change = |(before, after)| if before == after { before } else { format!("{before} -> {after}") };
    let changes = cells(broker.before).into_iter().zip(cells(broker.after)).map(change);
    [id.to_string(), or_missing(broker.rack.as_ref()), broker.state.name()].into_iter().chain(changes).collect()
}

fn summary(plan: &Plan, rates: &Rates) -> String {
    if plan.moves.is_empty() {
        return "Nothing to move.".to_owned();
    }

    let effort = Effort::of(plan.moves.iter(), rates);
    let leaders = plan.moves.iter().filter(|it| it.before.leader != it.replicas.first().copied()).count();
    let leaders = counted(leaders, "leader");
    let Some(rate) = plan.moves.iter().flat_map(Move::added).map(|id| rates.receiving(id)).min() else {
        return format!("The plan changes {leaders}, and copies no records.");
    };

    let ongoing = match plan.moves.iter().filter(|it| it.before.reassignment.is_some()).count() {
        0 => String::new(),
        count => format!(" ({count} in progress)"),
    };
    let moves = counted(effort.moves, "partition");
    let bytes = size(effort.bytes);
    let time = span(effort.seconds);
    format!(
        "The plan moves {moves}{ongoing} and changes {leaders}. It copies {bytes}, in about {time} at a throttle of {}/s.",
        size(rate)
    )
}

/// Returns the plan as an object.
pub fn json(plan: &Plan, rates: &Rates) -> Value {
    let brokers = plan.brokers.iter().map(|(id, it)| {
        json!({"broker": id, "rack": it.rack, "state": it.state.name(), "before": it.before, "after": it.after})
    });
    let moves = plan.moves.iter().map(|it| {
        json!({
            "topic": it.partition.topic, "partition": it.partition.partition, "from": Value::from_iter(it.before.original_replicas()),
            "to": it.replicas, "bytes": it.remaining_bytes(), "inProgress": it.before.reassignment.is_some(),
        })
    });

    let effort = Effort::of(plan.moves.iter(), rates);
    json!({
        "brokers": Value::from_iter(brokers), "moves": Value::from_iter(moves), "bytes": effort.bytes,
        "estimatedSeconds": effort.seconds.ceil() as u64,
    })
}

/// Returns a progress line. The time left follows from the speed so far, but the throttle is its lower limit.
pub fn progress(total: Effort, left: Effort, elapsed: Duration) -> String {
    let moved = total.moves - left.moves;
    let copied = total.bytes.saturating_sub(left.bytes);
    let ratio = match (copied, moved) {
        (1.., _) if left.bytes > 0 => left.bytes as f64 / copied as f64,
        (_, 1..) => left.moves as f64 / moved as f64,
        _ => 0.0,
    };
    let time = span(left.seconds.max(elapsed.as_secs_f64() * ratio));
    let partitions = counted(total.moves, "partition");
    format!("Moved {moved} of {partitions}, {} of {}. About {time} left.", size(copied), size(total.bytes))
}
