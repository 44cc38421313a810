//! The copies that the store keeps of deleted topics.

use client::{ClientError, Cluster};
use protocol::messages::{KeptTopic, RestoreTierRequest};
use protocol::{ErrorCode, Uuid};

use super::Failure;
use super::target::{retry, send};

/// The id of a deleted topic, and its copy without settings and partitions.
pub type Listed = (Uuid, KeptTopic);

fn purge_request(kept: &KeptTopic) -> RestoreTierRequest {
    RestoreTierRequest {
        purges_kept: true,
        topic_name: kept.name.clone(),
        topic_id: kept.new_topic_id,
        ..Default::default()
    }
}

/// Returns the copies that a purge deletes, if the controller would accept it. `flags` connect a suggested command.
pub async fn plan_purge(cluster: &Cluster, topic: &str, id: Option<&str>, flags: &str) -> Result<Vec<Listed>, Failure> {
    let copies = select(list(cluster).await?, topic, id, &list_command(flags))?;
    for (_, kept) in &copies {
        send(cluster, &RestoreTierRequest { validate_only: true, ..purge_request(kept) }).await?;
    }
    Ok(copies)
}

/// Returns when the brokers have deleted the objects.
pub async fn apply_purge(cluster: &Cluster, purged: &[Listed]) -> Result<(), Failure> {
    for (_, kept) in purged {
        send(cluster, &purge_request(kept)).await?;
    }

    let is_purged = |(_, kept): &Listed| purged.iter().any(|(_, it)| it.new_topic_id == kept.new_topic_id);
    let deleted = retry(cluster, async |cluster| {
        // `retry` repeats the request after this error.
        if list(cluster).await?.iter().any(is_purged) {
            return Err(ClientError::refused(ErrorCode::RequestTimedOut));
        }
        Ok(())
    });
    deleted.await.map_err(|error| {
        Failure::Refused(format!(
            "the brokers have not confirmed the deletion of the objects: {error}. They keep trying. See `yeoul backup \
             deleted` and `yeoul status`"
        ))
    })
}

/// Returns the copies by name and time.
pub async fn list(cluster: &Cluster) -> Result<Vec<Listed>, ClientError> {
    let response = send(cluster, &RestoreTierRequest { lists_kept: true, ..Default::default() }).await?;
    let mut copies = Vec::from_iter(response.kept.into_iter().filter_map(|it| Some((it.topic_id, it.kept?))));

    // A purged copy has a second entry for the folder of an unfinished restore.
    copies.sort_by_key(|(id, kept)| (kept.name.clone(), kept.deleted_ms, kept.new_topic_id, *id == kept.new_topic_id));
    copies.dedup_by_key(|(_, kept)| kept.new_topic_id);
    Ok(copies)
}

/// Returns the command that lists the copies. `flags` connect it.
pub(super) fn list_command(flags: &str) -> String {
    format!("yeoul backup deleted{flags}")
}

/// Returns the copies with this name and id. Fails if there is none.
pub(super) fn select(
    mut copies: Vec<Listed>,
    topic: &str,
    id: Option<&str>,
    list_command: &str,
) -> Result<Vec<Listed>, Failure> {
    let has_id = |own: Uuid| id.is_none_or(|id| id == own.to_string());
    copies.retain(|(old_id, kept)| kept.name == topic && (has_id(*old_id) || has_id(kept.new_topic_id)));
    if copies.is_empty() {
        let id = id.map(|id| format!(" with the id {id}")).unwrap_or_default();
        return Err(Failure::Refused(format!(
            "the store keeps no copy of a topic `{topic}`{id}. It had no backup, or its copy has expired, or was purged. \
             `{list_command}` lists the copies"
        )));
    }
    Ok(copies)
}
