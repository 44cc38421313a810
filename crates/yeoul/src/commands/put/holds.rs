//! Keeps an import from replacing a number to which a waiting expiry will add.
//!
//! A count of the shelf includes the held items, so their return would create stock.

use std::collections::{BTreeMap, BTreeSet};

use client::Cluster;
use client::reading::{Remote, Snapshot};
use formats::remote::Client;
use protocol::ledger::{EXPIRES_HEADER, decode};
use protocol::messages::StoredExpiry;
use server::Selection;
use text::visible;
use yeoul_tools::terminal::failure::Failure;
use yeoul_tools::terminal::progress::waiting;

use super::unsent;
use crate::commands::current_values::{self, Room, Tolerance};

const NAMED_KEYS_MAX: usize = 100;
const ACCEPT: &str = "If you have subtracted the held items, add --accept-holds";

/// Fails if a hold can return items to one of the `replaced` keys. It lists the topic.
pub async fn check(cluster: &mut Cluster, topic: &str, replaced: &BTreeSet<String>) -> Result<(), Failure> {
    let unknown = |why: Failure| unsent(&format!("cannot read the open holds: {}", why.into_reason()));
    let mut held = waiting("reading the open holds", held_items(cluster, topic)).await.map_err(unknown)?;
    held.retain(|key, _| replaced.contains(key));
    if held.is_empty() {
        return Ok(());
    }

    let mut text = format!("open holds can still add to {} of the keys that this import replaces:\n", held.len());
    for (key, count) in held.iter().take(NAMED_KEYS_MAX) {
        text.push_str(&format!("  {} += {count}\n", visible(key)));
    }
    text.push_str(&format!("Stop the sales, let the holds end, and count again. {ACCEPT}. "));
    Err(unsent(&format!("{text}The same flag continues an import that began before these holds.")))
}

/// Returns the sum that the waiting expiries add to each key.
async fn held_items(cluster: &mut Cluster, topic: &str) -> Result<BTreeMap<String, i128>, Failure> {
    let mut held = BTreeMap::new();
    // The first put explains what another topic lacks.
    if !current_values::told_settings(cluster, topic).await?.is_some_and(|settings| server::has_puts(&settings)) {
        return Ok(held);
    }

    let source = &mut Remote::new(cluster);
    let snapshot = Snapshot::take(source, topic, None).await.map_err(Failure::failed)?;
    let registry = Client::of_cluster(cluster);
    let holds = Selection { only_expiring: true, ..Selection::default() };
    let read = current_values::read(source, &registry, &snapshot, holds, Tolerance::default(), Room::Memory, ACCEPT);
    let list = read.await?.0.load().map_err(Failure::Failed)?;

    let headers = list.rows.iter().flat_map(|(_, answer)| &answer.record).flat_map(|record| &record.headers);
    for header in headers.filter(|header| header.key == EXPIRES_HEADER.as_bytes()) {
        let expiry: StoredExpiry = header.value.as_deref().and_then(decode).unwrap_or_default();
        for write in expiry.writes.into_iter().filter(|write| write.is_addition) {
            *held.entry(write.key).or_default() += i128::from(write.addend);
        }
    }
    Ok(held)
}
