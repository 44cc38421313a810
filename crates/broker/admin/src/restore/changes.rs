//! Notices the metadata that a running source has changed since an earlier run has restored it.
//!
//! The new cluster cannot tell that, because its operator may change the same things.

use std::collections::BTreeMap;

use metadata::ConfigResource;
use serde::Serialize;
use serde_json::{Value, json};

use super::source::Source;
use super::target::{Phase, Target};
use super::{Failure, Restore};

const RECEIPT: &str = "checksums";

/// A part of the backup.
struct Part {
    name: String,
    /// With this receipt, a repetition skips the part.
    receipt: String,
    checksum: u32,
}

fn part(name: &str, receipt: &str, items: impl IntoIterator<Item = impl Serialize>) -> Part {
    let checksums = items.into_iter().map(|it| crc32c::crc32c(json!(it).to_string().as_bytes()));
    Part { name: name.into(), receipt: receipt.into(), checksum: checksums.fold(0, u32::wrapping_add) }
}

async fn parts(source: &Source) -> Result<Vec<Part>, Failure> {
    let image = &source.image;
    let settings = |phase: Phase| phase.settings(image).into_iter().map(|(_, owner, changes)| (owner, changes));
    let acls = image.security.acls().map(|it| it.id.to_string());
    let erasures = source.topics().flat_map(|it| source.erasures(it)).map(|it| it.erasure_id.to_string());
    let schemas = source.schemas().await?.backup.unwrap_or_default().records;

    let mut parts = vec![
        part("settings", "settings", settings(Phase::First)),
        part("reservations and limits", "limits", settings(Phase::Last)),
        part("quotas", "quotas", image.quotas.iter()),
        part("ACLs", "acls", acls),
        part("erasures", "topics", erasures),
        part("schemas", "topics", schemas.iter().map(|it| (&it.key[..], &it.value[..]))),
    ];

    for topic in source.topics() {
        let resource = ConfigResource::topic(&*topic.name);
        let partitions = topic.partition_count().to_string();
        let settings = image.configs.of(&resource).chain([("partitions", partitions.as_str())]);
        parts.push(part(&format!("settings of topic `{}`", topic.name), &topic.id.to_string(), settings));
    }
    Ok(parts)
}

impl Restore<'_> {
    /// Returns the names of the parts that this run skips although they have changed. Call it before the first step.
    pub(super) async fn changed_parts(&self, target: &Target) -> Result<Vec<String>, Failure> {
        let mut checksums: BTreeMap<String, u32> = target.receipt(RECEIPT).await?.unwrap_or_default();
        let mut changed = Vec::new();
        for Part { name, receipt, checksum } in parts(&self.source).await? {
            let differs = checksums.get(&name).is_some_and(|earlier| *earlier != checksum);
            if differs && target.receipt::<Value>(&receipt).await?.is_some() {
                changed.push(name);
            } else {
                checksums.insert(name, checksum);
            }
        }
        target.store_receipt(RECEIPT, &checksums).await?;
        Ok(changed)
    }
}
