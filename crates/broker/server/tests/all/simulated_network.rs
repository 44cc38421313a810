//! A client and a broker on a simulated network, without ports of this machine.

use std::path::Path;
use std::sync::Arc;

use client::{ClientOptions, Cluster};
use host::sim::SimDisk;

use crate::support::{host, sockets, start_on};

#[sim::test]
async fn a_client_reaches_a_broker_on_a_simulated_network() {
    let disk = SimDisk::new();
    let sockets = sockets();
    let server = start_on(host(&disk, 1), &sockets, Path::new("/data"), 9092).await.expect("the broker starts");
    let options = ClientOptions { sockets: Arc::new(sockets), ..ClientOptions::default() };
    let mut cluster = Cluster::connect("localhost:9092", options).await.expect("the broker listens");
    let partitions = cluster.partitions("t", true).await.expect("the broker creates the topic");
    assert!(partitions.iter().all(|partition| partition.leader == 1));
    server.stop().await.expect("the disk works");
}
