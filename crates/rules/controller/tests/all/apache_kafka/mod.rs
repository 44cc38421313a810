//! Replays a history that `record.py` recorded from Apache Kafka 4.4.0, and requires the same responses and metadata
//! records.
//!
//! Each step starts from Apache Kafka's metadata, so that a difference does not spread.
//! `KAFKA_HISTORY=FILE` replays another recording.

mod intended;

use std::error::Error;

use config::BrokerConfig;
use controller::*;
use metadata::{Delta, Image};
use protocol::messages::*;
use protocol::{Listener, Message, Reader, Request, metadata_record};

type Parsed<T> = Result<T, Box<dyn Error>>;
/// Our records, with our response and Apache Kafka's response as text.
type Compared = Decision<(String, String)>;

const CLUSTER_ID: &str = "WW91bC10ZXN0LWNsdXN0ZQ";
const CONNECTION: HeartbeatConnection = HeartbeatConnection { id: 0, is_yeoul: false };

struct Replay {
    image: Image,
    config: BrokerConfig,
    active: Option<ActiveController>,
    uptime_ms: i64,
}

impl Replay {
    /// Returns the description of the step's difference, if it has any.
    fn step(&mut self, step: &str) -> Parsed<Option<String>> {
        let mut lines = step.lines();
        let words: Vec<&str> = lines.next().ok_or("no action")?.split(' ').collect();
        let records =
            lines.map(|line| Ok(metadata_record::decode(&bytes(line)?.into())?)).collect::<Parsed<Vec<_>>>()?;
        let difference = self.decide(words[0], words[1].parse()?, &words[2..])?.and_then(|decision| {
            let ours = (decision.reply.0, ordered(decision.records));
            let theirs = (decision.reply.1, without_repetitions(&self.image, ordered(records.clone())));
            (ours != theirs).then(|| format!("  Yeoul: {ours:?}\n  Kafka: {theirs:?}"))
        });
        for record in records.iter() {
            self.image.apply(record, &mut Delta::default())?;
        }
        Ok(difference)
    }

    fn decide(&mut self, action: &str, next_offset: i64, words: &[&str]) -> Parsed<Option<Compared>> {
        match action {
            "start" => self.config = config(words)?,
            "wait" => self.uptime_ms += words[0].parse::<i64>()?,
            _ => {}
        }
        let context = Context { image: &self.image, config: &self.config, random: &mut || 0 };
        let arrival = Arrival { uptime_ms: self.uptime_ms, next_offset };
        self.active.take_if(|_| action == "start");
        let active = self.active.get_or_insert_with(|| ActiveController::new(&context, CLUSTER_ID, arrival.uptime_ms));
        match action {
            "start" | "given" => Ok(None),
            "wait" => wait(active, &context, arrival, &words[1..]).map(Some),
            api => request(active, &context, arrival, api, words).map(Some),
        }
    }
}

fn wait(active: &mut ActiveController, context: &Context<'_>, arrival: Arrival, alive: &[&str]) -> Parsed<Compared> {
    for heartbeat in alive {
        let request = BrokerHeartbeatRequest::decode(&mut Reader::new(bytes(heartbeat)?.into()), 2)?;
        active.heartbeat(context, &request, CONNECTION, arrival);
    }
    Ok(Decision { records: active.tick(context, arrival.uptime_ms).records, reply: Default::default() })
}

fn request(
    active: &mut ActiveController,
    context: &Context<'_>,
    arrival: Arrival,
    api: &str,
    words: &[&str],
) -> Parsed<Compared> {
    match api {
        "BrokerRegistration" => compare(words, |request| {
            let Decision { records, reply: (reply, _) } = active.register_broker(context, request, 0, arrival);
            Decision { records, reply }
        }),
        "BrokerHeartbeat" => compare(words, |request| active.heartbeat(context, request, CONNECTION, arrival)),
        "UnregisterBroker" => compare(words, |request| unregister_broker(context, request)),
        "ControllerRegistration" => compare(words, |request| controller_registration(context.image, request)),
        "AllocateProducerIds" => compare(words, |request| allocate_producer_ids(context.image, request, 1)),
        "AssignReplicasToDirs" => compare(words, |request| assign_replicas_to_dirs(context, request)),
        "AlterPartition" => compare(words, |request| alter_partition(context, request)),
        "AlterPartitionReassignments" => compare(words, |request| alter_partition_reassignments(context, request)),
        "ListPartitionReassignments" => {
            compare(words, |request| Decision::unchanged(list_partition_reassignments(context.image, request)))
        }
        "ElectLeaders" => {
            compare(words, |request| elect_leaders(context, request).expect("the election type is known"))
        }
        "IncrementalAlterConfigs" => {
            let context = &mut Context { image: context.image, config: context.config, random: &mut || 0 };
            compare(words, |request| incremental_alter_configs(context, request, Listener::Controller, 0))
        }
        other => Err(format!("unknown action {other}").into()),
    }
}

fn compare<R: Request>(words: &[&str], decide: impl FnOnce(&R) -> Decision<R::Response>) -> Parsed<Compared> {
    let version = words[0].parse()?;
    let Decision { records, reply } = decide(&R::decode(&mut Reader::new(bytes(words[1])?.into()), version)?);
    let theirs = R::Response::decode(&mut Reader::new(bytes(words[2])?.into()), version)?;
    Ok(Decision { records, reply: (format!("{reply:?}"), format!("{theirs:?}")) })
}

/// Apache Kafka changes partitions in the order of a hash table.
fn ordered(mut records: Vec<MetadataRecord>) -> Vec<MetadataRecord> {
    let partition = |record: &MetadataRecord| match record {
        MetadataRecord::PartitionChange(change) => Some((change.topic_id, change.partition_id)),
        _ => None,
    };
    for run in records.chunk_by_mut(|a, b| partition(a).and(partition(b)).is_some()) {
        run.sort_by_key(partition);
    }
    records
}

/// Apache Kafka also fences a fenced broker. After a ClearElrRecord, it can write the same partition change several
/// times.
fn without_repetitions(image: &Image, mut records: Vec<MetadataRecord>) -> Vec<MetadataRecord> {
    records.dedup();
    records.retain(|record| {
        !matches!(record, MetadataRecord::BrokerRegistrationChange(change)
            if change.fenced == 1 && image.cluster.broker(change.broker_id).is_some_and(|broker| broker.fenced))
    });
    records
}

fn config(settings: &[&str]) -> Parsed<BrokerConfig> {
    let mut properties = BrokerConfig::standalone(std::path::Path::new("/data"));
    for (key, value) in settings.iter().filter_map(|setting| setting.split_once('=')) {
        properties.set(key, value);
    }
    Ok(BrokerConfig::new(&properties).map_err(|errors| format!("{errors:?}"))?.0)
}

fn bytes(hex: &str) -> Parsed<Vec<u8>> {
    (0..hex.len()).step_by(2).map(|at| Ok(u8::from_str_radix(&hex[at..at + 2], 16)?)).collect()
}

#[test]
fn the_rules_decide_like_apache_kafka_except_for_the_intended_differences() -> Parsed<()> {
    let other = std::env::var_os("KAFKA_HISTORY").map(std::fs::read_to_string).transpose()?;
    let mut replay = Replay { image: Image::default(), config: config(&[])?, active: None, uptime_ms: 0 };
    let mut different = Vec::new();
    for step in other.as_deref().unwrap_or(include_str!("history.txt")).split_terminator("\n\n") {
        let (title, step) = step.split_once('\n').ok_or("no title")?;
        if let Some(difference) = replay.step(step)? {
            println!("{title}\n{difference}");
            different.push(title);
        }
    }
    assert_eq!(different, if other.is_some() { &[] } else { intended::DIFFERENCES });
    Ok(())
}
