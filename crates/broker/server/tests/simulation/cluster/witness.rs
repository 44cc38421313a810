//! Two brokers and a witness.

use std::path::{Path, PathBuf};
use std::time::Duration;

use host::threads::uptime;
use host::{Disk, OpenMode};
use protocol::records::{BatchHeader, verify};
use storage::files::names;

use super::Cluster;
use super::bad_machines::scenario;
use super::damage::{batches, segments};
use super::disks::read;
use super::events::Event;
use super::features::{Feature, Features};
use super::layout::Layout;
use crate::world::DATA;

/// The indexes of the nodes.
pub(super) const WITNESS: usize = 0;
pub(super) const BROKERS: [usize; 2] = [1, 2];

impl Cluster<'_> {
    /// One broker or zone is away, and the other one fails at about the time of its return. The witness can lose power
    /// while it creates or discards its logs. Returns the time at which the second broker returns.
    pub(super) fn relay(&mut self) -> Duration {
        let first = self.below(2);
        let absence = Duration::from_secs(3) + self.random_duration(3_000);
        self.kill_zone(BROKERS[first], uptime() + absence + self.random_duration(1_000));
        let end = self.clients.history.end_offset(0);
        self.threaten_witness();
        self.run_for(absence);
        self.clients.events.add_if(self.clients.history.end_offset(0) > end + 10, Event::WritesOnWitness);
        self.run_for(self.random_duration(2_000));
        let until = uptime() + self.random_duration(6_000);
        if self.below(3) == 0 {
            self.replace(BROKERS[1 - first], until);
        }
        self.kill_zone(BROKERS[1 - first], until);
        self.threaten_witness();
        until
    }

    fn threaten_witness(&self) {
        if self.below(3) == 0 {
            self.clients.has_disk_fault.set(true);
            self.nodes[WITNESS].tear_write();
        }
    }

    /// Waits for more records than can be on their way.
    pub(super) fn await_writes(&mut self) {
        let end = self.clients.history.end_offset(0) + 10;
        self.run_until("the partition takes writes", |cluster| cluster.clients.history.end_offset(0) > end);
    }

    /// Lets the witness replace a broker, and damages every second batch of its first segment. Returns that segment.
    fn damage_witness(&mut self, absent: usize) -> PathBuf {
        self.warm_up();
        self.kill(absent, Duration::MAX);
        self.await_writes();
        self.await_writes();
        // The restart empties the tail and the journal.
        self.restart(WITNESS);
        self.await_writes();
        self.clients.has_disk_fault.set(true);
        let node = &self.nodes[WITNESS];
        let path = segments(node).filter(|path| path.starts_with("/data/t-0")).min().expect("it has records");
        let mut end = 0;
        for (number, batch) in batches(&read(node, &path).expect("the segment exists")).enumerate() {
            end += batch.len() as u64;
            if number % 2 == 0 {
                node.disk.flip_bit(&path, 8 * end - 1).expect("the segment exists");
            }
        }
        assert!(end > 0, "the witness has stored batches");
        path
    }
}

#[test]
fn writes_continue_without_any_one_node() {
    scenario(Layout::with_witness(), |cluster| {
        cluster.warm_up();
        for index in [WITNESS, BROKERS[0], BROKERS[1], BROKERS[0]] {
            cluster.kill(index, Duration::MAX);
            cluster.await_writes();
            cluster.nodes[index].down_until = uptime();
        }
    });
}

#[test]
fn the_witness_has_the_records_of_a_disk_that_is_lost_while_the_other_broker_is_away() {
    scenario(Layout::with_witness(), |cluster| {
        let [absent, lost] = BROKERS;
        cluster.warm_up();
        cluster.kill(absent, Duration::MAX);
        cluster.await_writes();
        cluster.replace(lost, uptime() + Duration::from_secs(5));
        cluster.lose_power_briefly(WITNESS);
        cluster.nodes[absent].down_until = uptime();
    });
}

#[test]
fn a_witness_joins_although_its_links_fail_again_and_again() {
    scenario(Layout::with_witness(), |cluster| {
        cluster.warm_up();
        cluster.kill(BROKERS[0], Duration::MAX);
        for _ in 0..20 {
            let ids = [WITNESS, BROKERS[1]].map(|index| cluster.nodes[index].id);
            cluster.disconnect(ids[0], ids[1], uptime() + cluster.random_duration(400));
            cluster.run_for(Duration::from_millis(250));
        }
        cluster.await_writes();
        cluster.nodes[BROKERS[0]].down_until = uptime();
    });
}

#[test]
fn compaction_waits_for_an_absent_broker_but_not_for_the_witness() {
    let mut layout = Layout::with_witness();
    layout.features = Features::compaction();
    scenario(layout, |cluster| {
        cluster.warm_up();
        cluster.clients.absence.expects_removal.set(true);
        cluster.stay_away(BROKERS[1], false);
        cluster.run_for(Duration::from_secs(3));
        // Found by seed 111363, in which the leader lost its disk during the new copy.
        let discarded = cluster.nodes[BROKERS[1]].disk.files("-stray");
        assert!(discarded.is_empty(), "the broker has discarded the second copy of its records: {discarded:?}");
    });
}

#[test]
fn a_broker_follows_the_witness_after_an_erasure_in_a_compacted_topic() {
    let mut layout = Layout::with_witness();
    layout.features = Features::compaction();
    layout.features.enable(Feature::Erasures);
    // The records of the absent broker look old, and the cleaner removes nothing.
    layout.features.settings = vec![("log.cleaner.delete.retention.ms", "1000"), ("log.cleaner.backoff.ms", "600000")];
    scenario(layout, |cluster| {
        let [absent, last] = BROKERS;
        let history = &cluster.clients.history;
        cluster.warm_up();
        cluster.kill(absent, Duration::MAX);
        cluster.await_writes();
        let new = (0, history.end_offset(0))..(1, 0);
        cluster.clients.erasures.is_awaited.set(true);
        cluster.run_until("a new record is erased", |_| history.erased.borrow().iter().any(|it| new.contains(it)));
        cluster.clients.erasures.is_awaited.set(false);
        cluster.await_writes();
        cluster.kill(last, Duration::MAX);
        cluster.nodes[absent].down_until = uptime();
        cluster.await_writes();
        cluster.nodes[last].down_until = uptime();
    });
}

/// Found by seed 105691.
#[test]
fn a_witness_repairs_its_batches_without_copying_the_history() {
    for features in [Features::default(), Features::compaction()] {
        let mut layout = Layout::with_witness();
        layout.features = features;
        scenario(layout, |cluster| {
            let [absent, last] = BROKERS;
            let path = cluster.damage_witness(absent);
            let segment = |cluster: &Cluster<'_>| read(&cluster.nodes[WITNESS], &path);
            let first_offset = |bytes: Vec<u8>| BatchHeader::parse(&bytes).unwrap().base_offset;
            let history_end = segment(cluster).map(first_offset);
            cluster.nodes[WITNESS].scrubs = true;
            cluster.run_until("the witness repairs the segment", |cluster| {
                segment(cluster).is_some_and(|bytes| batches(&bytes).all(|batch| verify(batch).is_ok()))
            });
            assert!(segment(cluster).map(first_offset) >= history_end);
            // Only the witness can give these records to the absent broker.
            cluster.kill(last, Duration::MAX);
            cluster.nodes[absent].down_until = uptime();
            cluster.await_writes();
            cluster.nodes[last].down_until = uptime();
        });
    }
}

#[test]
fn a_leading_witness_finds_the_damage_that_a_fetch_meets_and_loses_no_record() {
    scenario(Layout::with_witness(), |cluster| {
        let [absent, last] = BROKERS;
        cluster.damage_witness(absent);
        cluster.kill(last, Duration::MAX);
        cluster.nodes[absent].down_until = uptime();
        let disk = cluster.nodes[WITNESS].disk.clone();
        cluster.run_until("the witness marks the segment", |_| !disk.files(names::DAMAGED).is_empty());
        cluster.nodes[last].down_until = uptime();
        cluster.await_writes();
    });
}

/// Found by seed 6503. After one more crash, the witness counted as a lost disk, and discarded the last copy of some
/// records.
#[test]
fn a_node_that_cannot_store_its_identity_does_not_register() {
    scenario(Layout::with_witness(), |cluster| {
        cluster.warm_up();
        cluster.kill(WITNESS, uptime());
        cluster.nodes[WITNESS].note_damage();
        cluster.nodes[WITNESS].disk.fail_writes("incarnation-id", std::io::ErrorKind::Other);
        cluster.run_for(Duration::from_secs(5));
        assert!(!cluster.nodes[WITNESS].serves_or_is_retired());
        cluster.nodes[WITNESS].repair_disk();
    });
}

/// Found by seed 11191. A power failure can leave the first segment of a new log, but neither its records nor its topic
/// id.
#[test]
fn a_witness_discards_an_empty_log_without_a_topic_id() {
    scenario(Layout::with_witness(), |cluster| {
        let disk = cluster.nodes[WITNESS].disk.clone();
        let dir = Path::new(DATA).join("t-0");
        cluster.warm_up();
        cluster.kill(WITNESS, uptime());
        disk.create_dir_all(&dir).unwrap();
        disk.open(&dir.join(names::of_offset(1, names::LOG)), OpenMode::ReadWrite).unwrap();
        cluster.run_until("the witness discards the log", |_| !disk.exists(&dir));
    });
}
