//! `yeoul storage download --check`: asks each replica of each tiered topic whether it still needs the tier.

use std::io::Write;

use client::{ClientError, Cluster};
use config::keys::topic::{REMOTE_LOG_COPY_DISABLE, REMOTE_STORAGE_ENABLE};
use protocol::ErrorCode;
use protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic};
use serde_json::json;

use crate::commands::storage::connect;
use yeoul_tools::connection::Brokers;
use yeoul_tools::terminal::failure::Failure;
use yeoul_tools::terminal::output::Print;
use yeoul_tools::terminal::table::{Form, Table};

/// With this replica id, followers answer ListOffsets too.
const DEBUGGING_REPLICA: i32 = -2;
const EARLIEST: i64 = -2;
const EARLIEST_LOCAL: i64 = -4;
/// These settings keep a broker from deleting the downloaded segments again.
const READ_ONLY: &str = "remote.log.copy.disable=true,local.retention.ms=-2,local.retention.bytes=-2";

pub(super) async fn run(brokers: &Brokers, form: Form, out: &mut impl Write) -> Result<(), Failure> {
    let mut cluster = connect(brokers).await?;
    let topics = cluster.topics().await?;
    let names: Vec<String> = topics.iter().map(|topic| topic.name.clone().unwrap_or_default()).collect();
    let settings = cluster.topic_configs(&names).await?;

    let mut table = Table::new(&["Topic", "Partition", "Broker", "OffsetsOnlyInTier"]);
    let mut is_complete = true;
    let mut commands = String::new();
    for ((topic, name), settings) in topics.iter().zip(&names).zip(settings) {
        let is_on = |key| settings.iter().any(|it| it.name == key && it.value.as_deref() == Some("true"));
        if !is_on(REMOTE_STORAGE_ENABLE.name) {
            continue;
        }
        if !is_on(REMOTE_LOG_COPY_DISABLE.name) {
            commands +=
                &format!("\n  yeoul configs{} --alter --topic {name} --add-config {READ_ONLY}", brokers.flags());
            continue;
        }

        let replicas = topic
            .partitions
            .iter()
            .flat_map(|it| it.replica_nodes.iter().map(|id| (it.partition_index, it.leader_id, *id)));
        for (partition, leader, broker) in replicas {
            let lacking = lacking_offsets(&mut cluster, name, partition, leader, broker).await.map_err(|error| {
                Failure::Failed(format!("cannot check {name}-{partition} on broker {broker}, which must run: {error}"))
            })?;
            is_complete &= lacking == 0;
            table.add([json!(name), json!(partition), json!(broker), json!(lacking)]);
        }
    }

    if !commands.is_empty() {
        return Err(Failure::Failed(format!(
            "some topics still upload. Run these commands, and check again:{commands}"
        )));
    }

    out.write_text(table.show(form.output))?;
    if !is_complete {
        return Err(Failure::failed(
            "some brokers still need the tier. For one after the other: stop it, run `yeoul storage download` with its \
             `--config FILE` or `--data DIR`, and start it. Then check again",
        ));
    }
    Ok(form.remark("Each replica has all its records. You can switch tiering off.")?)
}

async fn lacking_offsets(
    cluster: &mut Cluster,
    topic: &str,
    partition: i32,
    leader: i32,
    broker: i32,
) -> Result<i64, ClientError> {
    let mut offset = async |node, timestamp| {
        let partitions = vec![ListOffsetsPartition { partition_index: partition, timestamp, ..Default::default() }];
        let topics = vec![ListOffsetsTopic { name: topic.to_owned(), partitions }];
        let request = ListOffsetsRequest { replica_id: DEBUGGING_REPLICA, topics, ..Default::default() };

        let response = cluster.node(node).await?.call(&request).await?;
        let found = response.topics.into_iter().flat_map(|it| it.partitions).next();
        match found.map_or((ErrorCode::UnknownServerError, -1), |it| (it.error_code.into(), it.offset)) {
            (ErrorCode::None, offset) => Ok(offset),
            (code, _) => Err(ClientError::refused(code)),
        }
    };
    let local_start = offset(broker, EARLIEST_LOCAL).await?;
    let log_start = offset(leader, EARLIEST).await?;
    Ok(local_start.saturating_sub(log_start).max(0))
}
