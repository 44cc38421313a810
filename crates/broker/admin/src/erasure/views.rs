//! Extends a search to the totals whose input has expired. Their runner cannot compute them again.

use std::collections::BTreeSet;

use client::reading::Snapshot;
use protocol::messages::ErasurePlace;

use super::key::Key;
use super::selecting::{Reader, SearchResult, Unsearched, open, subtract_earlier};
use super::{Client, Failure, Selection, Wish};

/// Notes such totals and the views on them in each selection. For a key, it also adds a selection for each total.
pub async fn select(client: &mut Client, wish: &Wish, found: &mut SearchResult) -> Result<(), Failure> {
    let mut expired = BTreeSet::new();
    for selection in &mut found.selections {
        let totals = Vec::from_iter(selection.views.iter().filter(|view| view.has_totals));
        let has_lost = totals.iter().any(|view| view.is_direct) && has_lost_records(client, wish, selection).await?;

        let mut uncovered = BTreeSet::new();
        for view in totals {
            // Totals of another view's history lose their input when its runner erases the old rows.
            let is_expired = if view.is_direct { has_lost } else { view.state == ErasurePlace::PENDING };
            if is_expired {
                expired.insert(view.name.clone());
                uncovered.insert(view.name.clone());
                uncovered.extend(views_on(client, &view.name, selection).await);
            }
        }
        selection.uncovered_views = uncovered.into_iter().collect();
    }

    // The search of all topics has included them.
    if wish.all_topics {
        return Ok(());
    }
    for view in expired {
        let Some(key) = Key::of(wish, &view) else { break };
        if let Err(failure) = add_rows(client, wish, &view, key, found).await {
            found.unsearched.push(Unsearched { topic: Some(view), reason: failure.to_string() });
        }
    }
    Ok(())
}

/// Returns the views that depend on a view. A user who may not ask gets all views of the selection.
async fn views_on(client: &mut Client, view: &str, selection: &Selection) -> Vec<String> {
    let opened = open(client, view, false).await;
    let views = opened.map_or_else(|_| selection.views.clone(), |(own, _)| own.views);
    views.into_iter().map(|view| view.name).collect()
}

/// Only the search for a key has read the whole topic.
async fn has_lost_records(client: &mut Client, wish: &Wish, selection: &Selection) -> Result<bool, Failure> {
    if wish.is_by_key() {
        return Ok(selection.has_removed_records);
    }
    let snapshot = Snapshot::take(&mut client.source, &selection.topic, None).await.map_err(Failure::refused)?;
    Ok(selection.is_compacted || snapshot.extents.values().any(|extent| extent.start > 0))
}

async fn add_rows(
    client: &mut Client,
    wish: &Wish,
    view: &str,
    mut key: Key,
    found: &mut SearchResult,
) -> Result<(), Failure> {
    if view == "*" {
        return Err(Failure::refused("A view that you may not describe can have the key in its totals."));
    }

    let (selection, epochs) = open(client, view, false).await?;
    let mut reader = Reader { client: &mut *client, selection, epochs };
    reader.read_key(&mut key, wish.partial).await?;

    let mut rows = reader.selection;
    found.earlier.extend(subtract_earlier(client, &mut rows, true).await?);
    if !rows.records.is_empty() {
        found.selections.push(rows);
    }
    Ok(())
}
