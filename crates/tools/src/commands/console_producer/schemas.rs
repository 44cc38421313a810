//! Finds the schemas that a topic's consumers expect, by the same rule as the console.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use client::Cluster;
use formats::decoder::{Decoded, Decoder, Part};
use formats::remote::{Client, Error};
use formats::topic::{RECENT_RECORDS, RecentSchemas, latest_versions};
use protocol::ErrorCode;
use protocol::records::Header;
use registry::wire::SchemaId;
use tokio::time::timeout;

use super::arguments::Plan;
use super::encoding::{Encoder, SchemaChoice, frame};
use super::placing::newest_records;
use crate::automatic_topics::lookup;
use crate::terminal::failure::{Failure, say};

/// A topic without schemas waits only this long for the registry, which needs a controller.
const PATIENCE: Duration = Duration::from_secs(1);

const OTHER_KEY_BYTES: &str = "Warning: the topic's producers encode their keys with other bytes, so compaction will \
    not replace their records, and the partition can differ. To repeat the bytes of a key, give it with --key.";

enum Encoding {
    /// No line has needed the topic's schema yet.
    Unknown,
    Plain,
    With(Encoder),
}

/// Encodes the keys and the values for one topic.
pub struct Schemas {
    pub registry: Client,
    cluster: Cluster,
    /// For the keys, and for the values.
    encodings: [Encoding; 2],
    recent: Option<RecentSchemas>,
    /// The JSON and the bytes of the newest keys that have a schema.
    recent_keys: Vec<(String, Bytes)>,
}

impl Schemas {
    /// Looks up or registers the schemas that the flags name.
    pub async fn new(plan: &Plan, cluster: &Cluster) -> Result<Schemas, Failure> {
        let registry = match plan.schemas {
            // The settings of an unused registry must not stop the command.
            [SchemaChoice::None, SchemaChoice::None] => Client::at("none", |_| None).map_err(Failure::Failed)?,
            _ => plan.registry.client(&plan.settings, cluster)?,
        };

        let mut encodings = [Encoding::Unknown, Encoding::Unknown];
        for part in [Part::Key, Part::Value] {
            let choice = &plan.schemas[part as usize];
            let encoder = Encoder::new(choice, &registry, &plan.topic, part).await;
            let encoder =
                encoder.map_err(|why| Failure::Failed(format!("Cannot use the schema of the {part}s: {why}")))?;
            if *choice != SchemaChoice::OfTopic {
                encodings[part as usize] = encoder.map_or(Encoding::Plain, Encoding::With);
            }
        }
        Ok(Schemas { registry, cluster: cluster.share_connections(), encodings, recent: None, recent_keys: Vec::new() })
    }

    /// Encodes a key or a value. Without a flag, bytes that already name a schema stay. `number` is the line number.
    pub async fn encode(
        &mut self,
        plan: &Plan,
        part: Part,
        text: Bytes,
        headers: &[Header],
        number: u64,
    ) -> Result<Bytes, Failure> {
        if plan.schemas[part as usize] == SchemaChoice::OfTopic && frame(part, &text, headers).is_some() {
            return Ok(text);
        }

        if matches!(self.encodings[part as usize], Encoding::Unknown) {
            let encoder = Box::pin(self.infer(&plan.topic, part)).await.map_err(|why| {
                Failure::Failed(format!(
                    "Cannot tell which schema the {part}s need: {}. Name it with --{part}-schema ID, or write them \
                     unchanged with --{part}-schema none.",
                    why.trim_end_matches('.')
                ))
            })?;
            if part == Part::Key && !plan.has_one_key && encoder.as_ref().is_some_and(|it| !self.repeats_keys(it)) {
                say(format_args!("{OTHER_KEY_BYTES}"));
            }
            self.encodings[part as usize] = encoder.map_or(Encoding::Plain, Encoding::With);
        }

        let Encoding::With(encoder) = &self.encodings[part as usize] else { return Ok(text) };
        if !plan.ignores_rules {
            encoder.check_no_rule().map_err(Failure::Failed)?;
        }
        encoder.encode(&text, number).map_err(Failure::Failed)
    }

    /// A producer can put the same schema's id in a header, or write its JSON with spaces.
    fn repeats_keys(&self, encoder: &Encoder) -> bool {
        self.recent_keys.iter().all(|(json, key)| encoder.encode(json.as_bytes(), 1).as_ref() == Ok(key))
    }

    async fn infer(&mut self, topic: &str, part: Part) -> Result<Option<Encoder>, String> {
        let ids = self.candidates(topic, part).await.map_err(|error| error.to_string())?;
        let ids = Vec::from_iter(ids);
        match ids[..] {
            [] => Ok(None),
            [id] => Encoder::inferred(id, &self.registry, topic, part).await.map(Some),
            _ => Err(format!(
                "the topic has the schemas {}",
                Vec::from_iter(ids.iter().map(SchemaId::to_string)).join(", ")
            )),
        }
    }

    async fn candidates(&mut self, topic: &str, part: Part) -> Result<BTreeSet<SchemaId>, Error> {
        let prompt = match timeout(PATIENCE, latest_versions(&self.registry, topic, part)).await {
            Ok(Ok(ids)) if !ids.is_empty() && part == Part::Value => return Ok(ids),
            prompt => prompt,
        };

        if self.recent.is_none() {
            self.recent = Some(self.read_recent(topic).await);
        }
        let recent = self.recent.get_or_insert_default();

        let latest = match prompt {
            // The cluster denies a subject together with its topic, and the producer explains that better.
            Ok(Err(Error::Denied(_))) if self.registry.is_of_cluster() => Ok(BTreeSet::new()),
            Ok(Ok(ids)) => Ok(ids),
            _ if recent.is_plain => Ok(BTreeSet::new()),
            _ if self.registry.is_of_cluster() && lacks_registry(&mut self.cluster).await => Ok(BTreeSet::new()),
            _ => latest_versions(&self.registry, topic, part).await,
        };
        recent.choose(part, latest)
    }

    /// A topic that this user cannot read counts as empty.
    async fn read_recent(&mut self, topic: &str) -> RecentSchemas {
        let (mut records, _) = newest_records(&mut self.cluster, topic, |_| RECENT_RECORDS as i64).await;
        records.sort_by_key(|it| it.timestamp);

        let mut parts = [Vec::new(), Vec::new()];
        let mut is_reachable = true;
        for part in [Part::Key, Part::Value] {
            let mut decoder = Decoder::new(self.registry.clone(), topic, part);
            for record in records.iter().rev().take(RECENT_RECORDS) {
                let Some(bytes) = [&record.key, &record.value][part as usize] else { continue };
                let Some(frame) = frame(part, bytes, &record.headers) else {
                    parts[part as usize].push(None);
                    continue;
                };

                let is_evident = if part == Part::Key { frame.is_plausible() } else { frame.is_likely() };
                if (part == Part::Key || !is_evident) && is_reachable && decoder.lacks(&frame) {
                    is_reachable = decoder.fetch(&frame).await.is_ok();
                }

                let decoded = decoder.read(&frame, |schema, it| schema.to_json(it));
                let is_decoded = matches!(decoded, Decoded::Value(_));
                parts[part as usize].push((is_evident || is_decoded).then_some(frame.id));
                if let (Part::Key, Decoded::Value(json)) = (part, decoded) {
                    self.recent_keys.push((json, bytes.clone()));
                }
            }
        }
        RecentSchemas::new(parts)
    }
}

async fn lacks_registry(cluster: &mut Cluster) -> bool {
    matches!(lookup(cluster, registry::TOPIC, false).await, Ok(ErrorCode::UnknownTopicOrPartition))
}
