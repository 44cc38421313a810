//! A client that moves replicas between the log directories of their broker (KIP-113).

use std::path::Path;

use host::Disk;
use protocol::ErrorCode;
use protocol::messages::AlterReplicaLogDirsRequest;
use protocol::messages::alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};
use storage::files::names;
use tracing::info;

use super::connections::{Connections, accepted};
use super::events::Event;
use crate::clients::TOPIC;

pub async fn run(mut connections: Connections<'_>) {
    let clients = connections.clients;
    while clients.continues_after(1_000).await {
        let partition = clients.any_of(&[
            (TOPIC, 0),
            (TOPIC, clients.any_partition()),
            (clients.any_of(&clients.checked_topics()), 0),
        ]);
        let broker = clients.any_broker();
        let path = clients.any_of(clients.layout.features.directories());
        let folder = |path: &str| Path::new(path).join(names::of_partition(partition.0, partition.1));
        let is_in = |path: &str| clients.disks.borrow()[&broker].exists(&folder(path));
        let is_elsewhere = clients.layout.features.directories().iter().any(|other| *other != path && is_in(other));
        // A request for the current directory cancels a move.
        if request_move(&mut connections, broker, partition, path).await.is_some() {
            clients.pause(600).await;
            clients.events.add_if(is_elsewhere && is_in(path), Event::DirectoryMove);
        }
    }
}

async fn request_move(
    connections: &mut Connections<'_>,
    broker: i32,
    (topic, partition): (&str, i32),
    path: &str,
) -> Option<()> {
    info!(broker, path, "the operator moves {topic}-{partition} to a directory");
    let topics = vec![AlterReplicaLogDirTopic { name: topic.to_owned(), partitions: vec![partition] }];
    let request = AlterReplicaLogDirsRequest { dirs: vec![AlterReplicaLogDir { path: path.to_owned(), topics }] };
    let error_code = connections.request(broker, &request, 2).await?.results[0].partitions[0].error_code;
    accepted("AlterReplicaLogDirs", error_code, &[ErrorCode::ReplicaNotAvailable])
}
