//! `yeoul lake accept`: lets a table count as complete despite a loss that cannot be repaired, or gives it to a
//! restored cluster. No lake takes that step itself, because the restore can be a rehearsal.

use std::error::Error;
use std::os::unix::fs::MetadataExt;
use std::sync::Arc;
use std::time::Duration;

use columns::property::{CLUSTER_ID, INCOMPLETE_REASON};
use protocol::Uuid;
use serde_json::json;

use crate::flags::TableFlags;
use crate::reader::Topic;
use crate::store::Store;
use crate::worker::Shared;
use crate::worker::tables::{Kind, Tables};
use crate::writer::{Version, newest_version};

/// Returns the text for the user.
pub async fn run(store: &Store, flags: &TableFlags, cluster_id: Option<&str>) -> Result<String, Box<dyn Error>> {
    let topic = &flags.topic;
    let table = newest_version(store, &Kind::Records.location(store, topic)).await?;
    let table = table.ok_or_else(|| {
        format!("the topic {topic} has no table in {}. Check --topic and --location", store.location())
    })?;

    if let Some(cluster_id) = cluster_id {
        return hand_over(store, flags, &table, cluster_id).await;
    }

    let loss = table.metadata.properties.get(INCOMPLETE_REASON);
    let accepts = flags.execute && loss.is_some();
    if accepts {
        commit(store, topic, &table, async |tables| tables.accept_losses().await).await?;
    }

    Ok(match loss {
        _ if flags.output == "json" => json!({"topic": topic, "loss": loss, "accepted": accepts}).to_string(),
        None => "The table has no loss to accept.".to_owned(),
        Some(loss) if accepts => {
            format!("Accepted: {loss}.\nThe catalog serves the table again, until a further loss.")
        }
        Some(loss) => format!(
            "The table is incomplete, because {loss}.\nNothing was changed. Add --execute to use the table as it is."
        ),
    })
}

async fn hand_over(
    store: &Store,
    flags: &TableFlags,
    table: &Version,
    cluster_id: &str,
) -> Result<String, Box<dyn Error>> {
    let former = table.metadata.properties.get(CLUSTER_ID).map_or("", String::as_str);
    if flags.execute && former != cluster_id {
        commit(store, &flags.topic, table, async |tables| tables.change_cluster(cluster_id).await).await?;
    }

    Ok(if flags.output == "json" {
        json!({"topic": flags.topic, "formerClusterId": former, "accepted": flags.execute}).to_string()
    } else if former == cluster_id {
        format!("The table already belongs to cluster {cluster_id}.")
    } else if flags.execute {
        format!(
            "The table now belongs to cluster {cluster_id}, and no longer to {former}.\n\
             It keeps its rows, and continues with the restored topic."
        )
    } else {
        format!("The table belongs to cluster {former}, whose lake would lose it.\nNothing was changed. Add --execute.")
    })
}

/// Commits like any other writer. A running lake then takes the table back.
async fn commit(
    store: &Store,
    topic: &str,
    table: &Version,
    change: impl AsyncFnOnce(&mut Tables) -> crate::error::Result<()>,
) -> Result<(), Box<dyn Error>> {
    if !store.is_bucket() {
        let owner = std::fs::metadata(&table.metadata.location)?.uid();
        if owner != rustix::process::geteuid().as_raw() {
            let advice = format!("Run the command as the table's owner: sudo -u '#{owner}' yeoul lake accept ...");
            return Err(format!("the lake might be unable to read the files of this user. {advice}").into());
        }
    }

    let shared = Arc::new(Shared::new(store.clone(), Duration::MAX, 1));
    let cluster_id = table.metadata.properties.get(CLUSTER_ID).cloned().unwrap_or_default();
    let topic = Topic { name: topic.to_owned(), id: Uuid::default(), cluster_id };
    let commit = async { change(&mut Tables::open_with(shared, &topic, table.metadata.maintenance()).await?).await };
    Ok(commit.await.map_err(|error| format!("{error}. Run the command again"))?)
}
