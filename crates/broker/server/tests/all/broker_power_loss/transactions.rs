//! The power fails at each disk change of a transaction.
//! That crashes both coordinators, the partition leader and the producer.

use protocol::messages::FetchRequest;
use server::Server;

use super::*;
use crate::support::start_as;
use crate::support::transactor::{Outcome, Transactor};

const SETTINGS: [(&str, &str); 3] = [
    ("offsets.topic.num.partitions", "1"),
    ("transaction.state.log.num.partitions", "1"),
    ("yeoul.journal.bytes.max", "4194304"),
];
const OFFSET: i64 = 7;

/// The previous transaction is complete when this returns.
async fn start(disk: &SimDisk, seed: u64) -> (Server, Transactor) {
    let sockets = sockets();
    let server =
        start_as(host(disk, seed), &sockets, Path::new(DATA), PORT, &SETTINGS).await.expect("the broker starts");
    let init = Transactor::init(connect(&sockets).await.expect("the broker listens"), "id");
    let transactor = tokio::time::timeout(TIMEOUT, init).await.expect("the previous transaction ends");
    (server, transactor.expect("the coordinator works"))
}

async fn transact(transactor: &mut Transactor, is_acknowledged: &mut bool) -> Outcome {
    transactor.write("t", 0).await?;
    transactor.write("t", 1).await?;
    if !transactor.is_v2 {
        transactor.add_group().await?;
    }
    transactor.commit_offset("t", OFFSET).await?;
    transactor.commit().await?;
    *is_acknowledged = true;
    transactor.wait_for_state("CompleteCommit").await
}

/// Returns whether the broker has acknowledged the commit.
async fn run_until_cut(disk: &SimDisk, cut: u64, is_v2: bool) -> bool {
    let (_server, mut transactor) = start(disk, 1).await;
    let mut is_acknowledged = false;
    assert_eq!(transactor.client.create_topic("t", 2).await, 0);
    transactor.is_v2 = is_v2;
    disk.cut_power_after(cut, 0);
    tokio::select! {
        outcome = transact(&mut transactor, &mut is_acknowledged) => assert!(outcome.is_ok() || disk.is_off(), "{outcome:?}"),
        () = off(disk) => {}
    }
    is_acknowledged
}

async fn has_committed_record(client: &mut Client, partition: i32) -> bool {
    let mut fetched = client.request(&FetchRequest { isolation_level: 1, ..fetch("t", partition, 0, 0) }, 12).await;
    let fetched = fetched.responses[0].partitions.remove(0);
    assert_eq!((fetched.error_code, fetched.last_stable_offset), (0, fetched.high_watermark));
    // A partition without the record has at most the abort marker.
    fetched.high_watermark > 1 && fetched.aborted_transactions.unwrap_or_default().is_empty()
}

/// Returns whether the transaction is committed in the two partitions and in the group.
async fn outcomes(disk: &SimDisk) -> [bool; 3] {
    let (server, mut transactor) = start(disk, 2).await;
    let outcomes = [
        has_committed_record(&mut transactor.client, 0).await,
        has_committed_record(&mut transactor.client, 1).await,
        transactor.stable_offset("t").await.expect("no offset is pending") == OFFSET,
    ];
    server.stop().await.expect("the broker shuts down cleanly");
    outcomes
}

#[sim::test]
fn a_transaction_has_one_outcome_after_a_power_failure_at_any_disk_change() {
    for is_v2 in [false, true] {
        for cut in 1.. {
            let disk = SimDisk::new();
            let (is_acknowledged, was_cut) =
                in_a_process(&disk, async { (run_until_cut(&disk, cut, is_v2).await, disk.is_off()) });
            disk.lose_power(&SeededRandom::new(cut));
            let outcomes = in_a_process(&disk, outcomes(&disk));
            assert_eq!(outcomes, [is_acknowledged || outcomes[0]; 3], "cut at {cut}, version 2: {is_v2}");
            if !was_cut {
                break;
            }
        }
    }
}
