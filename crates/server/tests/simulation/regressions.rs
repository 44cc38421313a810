//! The bugs that a simulation has found, and that need only one broker.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use host::Host;
use host::sim::{ScheduleClock, SimDisk};
use net::Sockets;
use sim::{Schedule, block_on};
use tokio::time::sleep;

use crate::clients::TOPIC;
use crate::support::{Client, fetch, host, sockets, start_as};
use crate::watchdog::exit_if_spinning;
use crate::world::{DATA, STARTED_MS};

/// The task of the connection moved its idle timer into the past after each wake-up, and so woke itself.
#[test]
fn a_request_that_outlasts_the_idle_timeout_does_not_spin() {
    let scenario = async {
        let (sockets, settings) = (sockets(), [("connections.max.idle.ms", "150")]);
        let host = Host { clock: Arc::new(ScheduleClock { started_ms: STARTED_MS }), ..host(&SimDisk::new(), 1) };
        let server = start_as(host, &sockets, Path::new(DATA), 9092, &settings).await.unwrap();
        let mut client = Client::on(sockets.connect("127.0.0.1:9092").await.unwrap());
        assert_eq!(client.create_topic(TOPIC, 1).await, 0);
        for _ in 0..2 {
            client.send(&fetch(TOPIC, 0, 0, 1_000), 12).await;
        }
        // The first response wakes the task long after its last read, while the second request is pending.
        sleep(Duration::from_secs(3)).await;
        server.stop().await.unwrap();
    };
    exit_if_spinning("a request outlasts the idle timeout", || Schedule::run(1, 0, || block_on(scenario)));
}
