//! AlterReplicaLogDirs (KIP-113): moves replicas to other log directories in the background.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use protocol::messages::alter_replica_log_dirs_response::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
};
use protocol::messages::{AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse};
use protocol::{ErrorCode, TopicPartition};

use crate::Broker;
use crate::api::{Call, Handle};
use crate::log_dirs::replica_log::ReplicaLog;
use crate::network::Started;
use crate::partitions::moves;

type Results = BTreeMap<String, Vec<AlterReplicaLogDirPartitionResult>>;

impl Handle for AlterReplicaLogDirsRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        let broker = Arc::clone(broker);
        call.exclusive(async move {
            let request = self.clone();
            // Creating the copy blocks on the disk.
            let altered = tasks::spawn_blocking(move || {
                alter(&request, &|path, topic, partition| begin(&broker, path, topic, partition))
            });
            altered.await.map_or_else(|_| refused(&self, ErrorCode::UnknownServerError), respond)
        })
    }
}

/// Returns the same error for all partitions.
pub(in crate::api) fn refused(request: &AlterReplicaLogDirsRequest, error: ErrorCode) -> AlterReplicaLogDirsResponse {
    respond(alter(request, &|_, _, _| Err(error)))
}

fn respond(results: Results) -> AlterReplicaLogDirsResponse {
    let topic = |(topic_name, partitions)| AlterReplicaLogDirTopicResult { topic_name, partitions };
    AlterReplicaLogDirsResponse { results: results.into_iter().map(topic).collect(), ..Default::default() }
}

fn alter(request: &AlterReplicaLogDirsRequest, begin: &dyn Fn(&str, &str, i32) -> Result<(), ErrorCode>) -> Results {
    let mut results = Results::new();
    for dir in &request.dirs {
        // As in Kafka, the response omits topics without partitions.
        for topic in dir.topics.iter().filter(|topic| !topic.partitions.is_empty()) {
            let result = |partition_index: &i32| AlterReplicaLogDirPartitionResult {
                partition_index: *partition_index,
                error_code: begin(&dir.path, &topic.name, *partition_index).err().map_or(0, ErrorCode::code),
            };
            results.entry(topic.name.clone()).or_default().extend(topic.partitions.iter().map(result));
        }
    }
    results
}

/// Checks the directory before the replica, as Kafka does.
fn begin(broker: &Broker, path: &str, topic: &str, partition: i32) -> Result<(), ErrorCode> {
    let directories = &broker.log_dirs.directories;
    let directory = directories.by_path(Path::new(path)).ok_or(ErrorCode::LogDirNotFound)?;
    let to = directory.online().ok_or(ErrorCode::KafkaStorageError)?;
    if directories.ids_of(&broker.node.config().logs.cordoned_dirs).contains(&to.id) {
        return Err(ErrorCode::InvalidReplicaAssignment);
    }

    let name = TopicPartition { topic: topic.into(), partition };
    match ReplicaLog::find(&broker.node, &broker.log_dirs.directories, &name) {
        Some(original) => moves::begin(&broker.partitions.moves, &broker.log_dirs.directories, &original, to),
        None => Err(match broker.partitions.by_name(topic, partition) {
            Ok(_) | Err(ErrorCode::NotLeaderOrFollower) => {
                directories.prefer(name, to.id);
                ErrorCode::ReplicaNotAvailable
            }
            Err(error) => error,
        }),
    }
}
