//! Recognizes the properties file of a broker that uses ZooKeeper.

use crate::error::ConfigError;
use crate::keys::broker::{BROKER_ID, NODE_ID, PROCESS_ROLES};
use crate::properties::Properties;

/// Explains how to change a file that uses ZooKeeper instead of KRaft.
/// Errors about single settings would not say what is wrong.
pub(super) fn check(properties: &Properties) -> Result<(), Vec<ConfigError>> {
    if properties.get("zookeeper.connect").is_none() || properties.text(PROCESS_ROLES).is_some() {
        return Ok(());
    }

    let id = properties.text(BROKER_ID).or_else(|| properties.text(NODE_ID));
    let id = id.filter(|id| id.parse().is_ok_and(|id: i32| id >= 0)).unwrap_or("1");
    let error =
        ConfigError::new("`zookeeper.connect` is set, but Yeoul, like Apache Kafka 4, uses KRaft instead of ZooKeeper");
    Err(vec![error.with_hint(format!(
        "to start with an empty broker, replace `zookeeper.connect`, `broker.id` and `listeners` with these lines, and run \
         `yeoul storage format`:\n\
         process.roles=broker,controller\n\
         node.id={id}\n\
         listeners=PLAINTEXT://:9092,CONTROLLER://:9093\n\
         controller.listener.names=CONTROLLER\n\
         controller.quorum.voters={id}@localhost:9093\n\
         To keep the data of a cluster, first migrate it to KRaft with Apache Kafka 3.9, then upgrade it to 4.3 or 4.4. \
         Or copy its records: see docs/how-to/operate/migration.md#copy-an-older-cluster"
    ))])
}
