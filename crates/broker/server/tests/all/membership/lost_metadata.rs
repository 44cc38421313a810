//! A node has lost its metadata log, or the log is damaged. The remedy in its error must work.

use std::path::Path;

use futures::future::join;
use host::{Disk, OpenMode};
use server::{Replacement, ServerOptions};
use tokio::time::{sleep, timeout};

use super::{COMBINED, MINUTE, Machine, SECOND, simulate, start_all, stop_all, three_voters, within};
use crate::support::{batch, produce};

const FOLDER: &str = "/data/__cluster_metadata-0";

fn replacing() -> ServerOptions {
    ServerOptions { replacement: Some(Replacement::default()), ..ServerOptions::default() }
}

fn overwrite(machine: &Machine, name: &str, position: u64) {
    let file = machine.disk.process().open(&Path::new(FOLDER).join(name), OpenMode::Existing).expect("the file exists");
    file.write_all_at(&[0xff; 64], position).expect("the disk works");
}

fn damage_segment(machine: &Machine) {
    overwrite(machine, "00000000000000000000.log", 300);
}

fn cut_segment(machine: &Machine) {
    let path = Path::new(FOLDER).join("00000000000000000000.log");
    machine.disk.process().open(&path, OpenMode::Existing).and_then(|file| file.set_len(0)).expect("the disk works");
}

fn folders(machine: &Machine) -> Vec<String> {
    let entries = machine.disk.process().list(Path::new("/data")).expect("the disk works");
    entries.into_iter().map(|entry| entry.name).filter(|name| name.starts_with("__cluster_metadata-0")).collect()
}

#[test]
fn a_replacement_copies_a_damaged_metadata_log_again_and_keeps_the_partitions() {
    let damages: [fn(&Machine); 3] = [damage_segment, cut_segment, |machine| overwrite(machine, "quorum-state", 0)];
    simulate(async |network| {
        let machines = three_voters(network).map(|machine| machine.with("default.replication.factor", "1"));
        let mut servers = start_all(&machines).await;
        let damaged = &machines[2];
        let mut client = machines[2].client().await;
        assert_eq!(client.create_topic("t", 3).await, 0);
        sleep(SECOND).await;
        let partition = servers[2].logs()[0].id().partition;
        client.request(&produce("t", partition, batch("the only copy", None)), 9).await;
        for (earlier, damage) in damages.into_iter().enumerate() {
            stop_all(servers.pop()).await;
            damage(damaged);
            let error = damaged.try_start(ServerOptions::default()).await.err().expect("the log is damaged");
            assert!(error.needs_new_metadata_log(), "{error}");
            damaged.disk.kill();
            servers.push(within(MINUTE, damaged.try_start(replacing())).await.expect("the remedy works"));
            assert_eq!((servers[2].logs()[0].log_end_offset(), folders(damaged).len()), (1, earlier + 2));
        }
        sleep(SECOND).await;
        stop_all([servers.remove(0)]).await;
        sleep(5 * SECOND).await;
        assert_eq!(damaged.client().await.create_topic("needs-its-vote", 1).await, 0);
        stop_all(servers).await;
    });
}

#[test]
fn a_replacement_leaves_the_damaged_log_of_the_only_controller_in_place() {
    simulate(async |network| {
        let machine = Machine::new(network, 1, COMBINED, 1);
        stop_all([machine.start().await]).await;
        damage_segment(&machine);
        let entries = machine.disk.process().list(Path::new(FOLDER)).expect("the disk works");
        for snapshot in entries.iter().filter(|entry| entry.name.ends_with(".checkpoint")) {
            overwrite(&machine, &snapshot.name, 0);
        }
        let error = machine.try_start(replacing()).await.err().expect("no other node has the log");
        assert!(error.to_string().contains("no active controller responds"), "{error}");
        assert_eq!(folders(&machine).len(), 1);
    });
}

#[test]
fn a_new_cluster_waits_for_all_voters_unless_a_node_allows_missing_voters() {
    simulate(async |network| {
        let [first, second, third] = three_voters(network);
        let waiting = ServerOptions::default();
        let mut starting = Box::pin(join(first.start(), second.try_start(waiting.clone())));
        assert!(timeout(20 * SECOND, &mut starting).await.is_err());
        waiting.interrupt.notify_one();
        assert!(timeout(SECOND, &mut starting).await.is_err());
        let allowing = ServerOptions { allows_missing_voters: true, ..ServerOptions::default() };
        let ((first, _), third) = within(10 * SECOND, join(starting, third.try_start(allowing))).await;
        stop_all([first, third.expect("a majority suffices")]).await;
    });
}
