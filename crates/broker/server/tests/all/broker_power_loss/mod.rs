//! A broker on a simulated disk. The power fails at every disk change and can tear the write.
//! Acknowledged topics and records must survive.

mod transactions;

use std::path::Path;
use std::time::Duration;

use host::sim::{SeededRandom, SimDisk};
use net::{SimulatedHost, Sockets};
use protocol::records::records;
use protocol::{ErrorCode, Records};

use crate::support::{Client, batch, fetch, host, in_a_process, produce, sockets, start_on};

const DATA: &str = "/data";
const PORT: u16 = 9092;
const ADDRESS: &str = "localhost:9092";
/// The number of records that each run of the broker receives.
const RECORDS: usize = 12;
/// Longer than a run takes, in simulated time.
const TIMEOUT: Duration = Duration::from_secs(120);
/// The average number of acknowledged records that each run needs. With fewer, the test would prove nothing.
const ACKNOWLEDGED_MIN: u64 = 2;

/// The topic and records that the broker acknowledged.
#[derive(Debug, Default)]
struct Acknowledged {
    topic: bool,
    records: Vec<String>,
}

async fn connect(sockets: &SimulatedHost) -> Option<Client> {
    sockets.connect(ADDRESS).await.ok().map(Client::on)
}

/// Runs a broker until it has acknowledged all records or its power fails.
async fn run_broker(disk: &SimDisk, seed: u64, name: &str) -> Acknowledged {
    let mut acknowledged = Acknowledged::default();
    let sockets = sockets();
    let run = async {
        let server = start_on(host(disk, seed), &sockets, Path::new(DATA), PORT).await.ok()?;
        let mut client = connect(&sockets).await?;
        let created = client.try_create_topic("t", 1).await?;
        acknowledged.topic = created == 0 || created == ErrorCode::TopicAlreadyExists.code();
        for number in 0..RECORDS {
            let value = format!("{name} {number}");
            let response = client.try_request(&produce("t", 0, batch(&value, None)), 9).await?;
            if response.responses[0].partition_responses[0].error_code != 0 {
                return None;
            }
            acknowledged.records.push(value);
        }
        Some(server)
    };
    // Requests that wait for a disk without power never return.
    let server = tokio::time::timeout(TIMEOUT, async {
        tokio::select! {
            server = run => server,
            () = off(disk) => None,
        }
    });
    if let Some(server) = server.await.expect("the broker responds while it has power") {
        // Shut down cleanly, unless the power fails during the shutdown.
        let stopped = async { server.stop().await.is_ok() };
        tokio::select! { _ = stopped => {}, () = off(disk) => {} }
    }
    acknowledged
}

/// Waits until the power is off.
async fn off(disk: &SimDisk) {
    while !disk.is_off() {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

/// Returns the values in the only partition of the topic. None if the topic does not exist.
async fn read_back(disk: &SimDisk, seed: u64) -> Option<Vec<String>> {
    let sockets = sockets();
    let started = start_on(host(disk, seed), &sockets, Path::new(DATA), PORT).await;
    let server = started.expect("the broker starts after a loss of power");
    let mut client = connect(&sockets).await.expect("the broker listens");
    let mut values = Vec::new();
    let there = loop {
        let fetched = client.request(&fetch("t", 0, values.len() as i64, 0), 12).await;
        let partition = &fetched.responses[0].partitions[0];
        if partition.error_code == ErrorCode::UnknownTopicOrPartition.code() {
            break false;
        }
        assert_eq!(partition.error_code, 0);
        let Records::Bytes(bytes) = &partition.records else { panic!("a client decodes bytes") };
        if bytes.is_empty() {
            break true;
        }
        for one in protocol::records::Batches::new(bytes) {
            let (_, one) = one.expect("batches are whole");
            for record in records(&bytes::Bytes::copy_from_slice(one), 1 << 20).expect("batches can be read") {
                let value = record.expect("records can be read").value.expect("each has a value");
                values.push(String::from_utf8(value.to_vec()).expect("it is text"));
            }
        }
    };
    server.stop().await.expect("the broker shuts down cleanly");
    there.then_some(values)
}

/// Whether `found` contains all of `wanted` in order. It can also contain unacknowledged records.
fn is_within(wanted: &[String], found: &[String]) -> bool {
    let mut found = found.iter();
    wanted.iter().all(|value| found.any(|other| other == value))
}

/// Returns the number of disk changes of a run without a power failure.
fn changes_without_power_failure() -> u64 {
    let disk = SimDisk::new();
    let whole = in_a_process(&disk, run_broker(&disk, 0, "first"));
    assert!(whole.topic && whole.records.len() == RECORDS, "the run without a power failure is incomplete: {whole:?}");
    disk.changes()
}

#[sim::test]
fn acknowledged_records_survive_a_power_failure_at_any_disk_change() {
    let cuts = changes_without_power_failure();
    let mut acknowledged = 0;
    for cut in 1..=cuts {
        let disk = SimDisk::new();
        let random = SeededRandom::new(cut);
        disk.cut_power_after(cut, (random.below(9_000)) as usize);
        let first = in_a_process(&disk, run_broker(&disk, cut, "first"));
        disk.lose_power(&random);
        // Cut the power of the second run at another change.
        disk.cut_power_after(random.below(60), (random.below(9_000)) as usize);
        let second = in_a_process(&disk, run_broker(&disk, cut + 1_000, "second"));
        disk.lose_power(&random);
        let found = in_a_process(&disk, read_back(&disk, cut + 2_000));
        assert!(found.is_some() || !(first.topic || second.topic), "cut at {cut}: the topic is gone");
        let found = found.unwrap_or_default();
        assert!(is_within(&first.records, &found), "cut at {cut}: {first:?} is not within {found:?}");
        assert!(is_within(&second.records, &found), "cut at {cut}: {second:?} is not within {found:?}");
        acknowledged += first.records.len() + second.records.len();
    }
    let runs = 2 * cuts;
    assert!(
        acknowledged as u64 >= runs * ACKNOWLEDGED_MIN,
        "{runs} runs of the broker acknowledged only {acknowledged} records"
    );
}
