//! Group members that use Yeoul's own client.

use std::time::Duration;

use client::{ClientOptions, Cluster, Consumer, ConsumerOptions, GroupOptions, Topics};
use tokio::runtime::Handle;
use tokio::time::timeout;

use crate::support::{Client, start};

/// The time limit for tasks to end.
const END_WITHIN: Duration = Duration::from_secs(20);

/// Subscribes a member and polls until it has partitions.
async fn member(bootstrap: &str) -> Consumer {
    let cluster = Cluster::of(bootstrap, ClientOptions::default()).await.expect("the address is valid");
    let options = ConsumerOptions { wait_max: Duration::from_millis(10), ..ConsumerOptions::default() };
    let topics = Topics::Named(vec!["t".to_owned()]);
    let mut consumer = Consumer::subscribe(cluster, options, GroupOptions::new("g"), topics);
    while consumer.assignment().is_empty() {
        consumer.poll().await.expect("polling works");
    }
    consumer
}

/// Waits until this runtime has no task left.
async fn no_task() {
    let all_end = async {
        while Handle::current().metrics().num_alive_tasks() > 0 {
            tokio::task::yield_now().await;
        }
    };
    timeout(END_WITHIN, all_end).await.expect("no task is left");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_closed_or_dropped_member_leaves_no_task_behind() {
    let data = tempfile::tempdir().unwrap();
    let server = start(data.path()).await;
    assert_eq!(Client::connect(&server).await.create_topic("t", 1).await, 0);
    let bootstrap = server.addresses()[0].1.to_string();
    for closes in [true, false] {
        let bootstrap = bootstrap.clone();
        let runs = tokio::task::spawn_blocking(move || {
            // A separate runtime, so that all of its tasks belong to the client.
            let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
            runtime.unwrap().block_on(async {
                let consumer = member(&bootstrap).await;
                assert!(Handle::current().metrics().num_alive_tasks() > 0);
                match closes {
                    true => consumer.close().await.unwrap(),
                    false => drop(consumer),
                }
                no_task().await;
            });
        });
        runs.await.unwrap();
    }
    server.stop().await.unwrap();
}
