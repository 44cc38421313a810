//! The advice for a cluster with two brokers: its witness, or a takeover.

use super::{Advice, Sentence, Value, name, number, say, say_n};
use crate::{DAY_MS, Sample, Witness, WitnessRole, WitnessState};

impl Sample {
    /// Says what each witness does, how long its disk lasts, and which topics it does not protect.
    /// Empty without a witness.
    pub fn witness_summary(&self) -> Vec<Sentence> {
        if self.witnesses.is_empty() {
            return Vec::new();
        }

        let of_each = self.witnesses.iter().flat_map(|witness| [Some(state(witness)), stored(witness), room(witness)]);
        of_each.chain([self.unprotected()]).flatten().collect()
    }

    fn unprotected(&self) -> Option<Sentence> {
        // The sentence names a topic of an application if possible.
        let example = self.unprotected_topics().min_by_key(|topic| topic.is_internal)?;
        let topics = self.unprotected_topics().count();

        Some(say_n!(
            topics,
            "It does not protect topic {topic}: that needs two replicas and `min.insync.replicas=2`. `yeoul rebalance --bootstrap-server BROKER --min-replicas 2` adds the replicas.",
            "It does not protect {n} topics, such as {topic}: that needs two replicas and `min.insync.replicas=2`. `yeoul rebalance --bootstrap-server BROKER --min-replicas 2` adds the replicas.",
            topic = name(&example.name)
        ))
    }

    pub(super) fn witness_helps(&self) -> Option<Sentence> {
        let partitions = self.witnessed(WitnessRole::InSync);
        if partitions == 0 || self.witnesses.iter().any(|witness| witness.state.is_unusable()) {
            return None;
        }

        Some(say_n!(
            partitions,
            "The witness has the second copy of the new messages of {n} partition.",
            "The witness has the second copy of the new messages of {n} partitions."
        ))
    }

    pub(super) fn witness_leads(&self) -> Option<Sentence> {
        let partitions = self.witnessed(WitnessRole::Leads);
        if partitions == 0 {
            return None;
        }

        Some(say_n!(
            partitions,
            "Only the witness is in sync for {n} partition, and it serves no client. A broker that has the older messages copies the new ones from it, and then leads.",
            "Only the witness is in sync for {n} partitions, and it serves no client. A broker that has the older messages copies the new ones from it, and then leads."
        ))
    }
}

fn state(witness: &Witness) -> Sentence {
    let id = number(witness.id);
    match witness.state {
        WitnessState::Idle => say!("Witness {id} is idle: it stores messages only while a broker is away.", id = id),
        WitnessState::Storing => say!("Witness {id} stores new messages, because a broker is out of sync.", id = id),
        WitnessState::Full => say!("Witness {id} is full.", id = id),
        WitnessState::Silent => say!("Witness {id} sends no figures.", id = id),
        WitnessState::Away => say!("Witness {id} is away.", id = id),
    }
}

fn stored(witness: &Witness) -> Option<Sentence> {
    let disk = witness.disk.filter(|disk| disk.partitions > 0)?;
    let size = Value::Bytes(disk.stored_bytes);
    Some(say_n!(
        disk.partitions,
        "It holds {size} of {n} partition.",
        "It holds {size} of {n} partitions.",
        size = size
    ))
}

fn room(witness: &Witness) -> Option<Sentence> {
    let disk = witness.disk.filter(|disk| disk.room_bytes > 0)?;
    let size = Value::Bytes(disk.room_bytes);

    Some(match witness.lasts_ms {
        None => say!("Its disk has room for {size}. No recent writes show how long that lasts.", size = size),
        Some(ms) if ms > 365 * DAY_MS => {
            say!("Its disk has room for {size}, which lasts over a year at the current write rate.", size = size)
        }
        Some(ms) => say!(
            "Its disk has room for {size}, which lasts {time} at the current write rate.",
            size = size,
            time = Value::Duration(ms)
        ),
    })
}

pub(super) fn away(id: i32, partitions: usize) -> Advice {
    Advice::new(say!("Witness {id} is away", id = number(id)))
        .because(effect(partitions))
        .then(say!("Start node {id}. If it runs, check its log and the network.", id = number(id)))
}

pub(super) fn full(id: i32, partitions: usize) -> Advice {
    Advice::new(say!("Witness {id} is full", id = number(id))).because(effect(partitions)).then(make_room(partitions))
}

pub(super) fn fills(id: i32, partitions: usize, in_ms: i64) -> Advice {
    Advice::new(say!("The disk of witness {id} lasts only {time}", id = number(id), time = Value::Duration(in_ms)))
        .because(say!("If a broker is away for longer at the current write rate, messages with `acks=all` fail."))
        .then(make_room(partitions))
}

/// Says what clients notice. `partitions` is the number of partitions that need the witness now.
fn effect(partitions: usize) -> Sentence {
    match partitions {
        0 => say!("Clients do not need it now, but the next failure of a broker stops messages with `acks=all`."),
        _ => say_n!(
            partitions,
            "{n} partition also lacks a broker, so its messages with `acks=all` fail.",
            "{n} partitions also lack a broker, so their messages with `acks=all` fail."
        ),
    }
}

fn make_room(partitions: usize) -> Sentence {
    match partitions {
        0 => say!("Give the witness more disk space."),
        _ => say!("Bring the missing broker back, or give the witness more disk space. Do not delete its files."),
    }
}

pub(super) fn taken_over() -> Advice {
    Advice::new(say!("One machine has taken over the cluster"))
        .because(say!("Each `min.insync.replicas` counts as 1, so new messages can have a single copy."))
        .then(say!("Start the other machine with `yeoul server FILE --replace`. The minimum applies again when it votes and is in sync."))
}
