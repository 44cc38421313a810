//! Copies of a cluster compete for a store.

use metadata::{Delta, Image};
use protocol::Uuid;
use protocol::messages::*;
use tier::owner::{Action, Settings, Watch, may_identify, permits, predecessors};

const PAUSE_MS: i64 = 2_500;

struct Broker {
    id: u8,
    registered: Vec<Uuid>,
    watch: Watch,
}

/// In each round, all brokers read before any of them writes.
#[derive(Default)]
struct World {
    stored: TierHeartbeat,
    uptime_ms: i64,
    running: Vec<Broker>,
    barred: Vec<u8>,
}

fn incarnation(id: u8) -> Uuid {
    Uuid([id; 16])
}

impl World {
    fn owned_by(cluster: &[u8]) -> World {
        let mut world = World::default();
        for id in cluster.iter() {
            world.start(*id, cluster);
        }
        assert_eq!(world.run(30), cluster);
        world
    }

    fn start(&mut self, id: u8, registered: &[u8]) {
        let settings =
            Settings { incarnation_id: incarnation(id), interval_ms: 10_000, stale_ms_max: 4_000, is_private: false };
        let registered = registered.iter().copied().map(incarnation).collect();
        self.running.push(Broker { id, registered, watch: Watch::new(settings, i64::from(id) << 32) });
    }

    fn stop(&mut self, id: u8) -> Broker {
        self.running.extract_if(.., |it| it.id == id).next().expect("it runs")
    }

    /// Returns the running brokers that could change the store at any time.
    fn run(&mut self, seconds: i64) -> Vec<u8> {
        let mut permitted = std::collections::BTreeSet::new();
        for _ in 0..seconds * 1000 / PAUSE_MS {
            let found = self.stored.clone();
            let ids = Vec::from_iter(self.running.iter().map(|it| it.id));
            for Broker { id, registered, watch } in &mut self.running {
                match watch.note_read(&found, registered, self.uptime_ms) {
                    Action::Wait => {}
                    Action::Bar => self.barred.push(*id),
                    action => {
                        self.stored = watch.heartbeat(action, registered.clone());
                        watch.note_write(self.stored.clone(), self.uptime_ms);
                    }
                }
                permitted.extend(ids.iter().copied().filter(|id| permits(&self.stored, incarnation(*id))));
            }
            self.running.retain(|it| !self.barred.contains(&it.id));
            self.uptime_ms += PAUSE_MS;
        }
        permitted.into_iter().collect()
    }
}

#[test]
fn a_copy_is_barred_although_its_metadata_still_has_a_process_of_the_original() {
    let mut world = World::owned_by(&[1, 2, 3]);
    world.start(4, &[3, 4, 5]);
    world.start(5, &[3, 4, 5]);
    assert_eq!(world.run(25), [1, 2, 3]);
    assert_eq!(world.barred, [4, 5]);
}

#[test]
fn one_of_two_copies_that_start_at_once_becomes_the_owner() {
    let mut world = World::default();
    world.start(1, &[1]);
    world.start(2, &[2]);
    assert_eq!(world.run(60), [2]);
    assert_eq!(world.barred, [1]);
}

#[test]
fn an_owner_that_restarts_wins_against_a_copy_that_has_seen_it_once() {
    let mut world = World::owned_by(&[1]);
    world.start(2, &[2]);
    world.run(15);
    world.stop(1);
    world.run(10);
    world.start(3, &[3]);
    assert_eq!(world.run(30), [3]);
    assert_eq!(world.run(30), [3]);
    assert_eq!(world.barred, [2]);
}

#[test]
fn a_restarted_broker_does_not_wait_while_another_one_runs() {
    let mut world = World::owned_by(&[1, 2]);
    world.stop(2);
    world.start(3, &[1, 3]);
    world.running[0].registered = world.running[1].registered.clone();
    assert_eq!(world.run(3), [1, 3]);
}

#[test]
fn another_broker_continues_the_heartbeat() {
    let mut world = World::owned_by(&[1, 2]);
    world.stop(2);
    world.start(3, &[3]);
    assert_eq!(world.run(60), [1]);
    assert_eq!(world.barred, [3]);
}

#[test]
fn late_writes_of_a_former_process_bar_nobody() {
    let mut world = World::owned_by(&[1]);
    let mut former = world.stop(1);
    world.start(2, &[2]);
    for _ in 0..5 {
        world.run(10);
        world.stored = former.watch.heartbeat(Action::Beat, former.registered.clone());
        former.watch.note_failure();
    }
    assert_eq!(world.run(70), [2]);
}

#[test]
fn a_claim_adds_only_unregistered_processes_to_the_predecessors() {
    let silent = TierHeartbeat { incarnation_ids: [2, 3].map(incarnation).into(), ..Default::default() };
    let registered = [3, 4].map(incarnation);
    let first = predecessors(&silent, &registered, &[incarnation(1)]);
    assert_eq!(first, [2, 1].map(incarnation));
    assert_eq!(predecessors(&silent, &registered, &first), first);
    let full = predecessors(&silent, &registered, &[incarnation(1); 256]);
    assert_eq!((full[0], full.len()), (incarnation(2), 256));
}

#[test]
fn neither_a_failed_nor_a_hanging_read_is_silence() {
    let mut world = World::default();
    world.start(1, &[1]);
    world.run(20);
    world.running[0].watch.note_failure();
    world.run(10);
    world.uptime_ms += 60_000;
    assert!(world.run(15).is_empty());
    assert_eq!(world.run(5), [1]);
}

#[test]
fn the_interval_of_the_owner_decides_how_long_a_copy_waits() {
    let mut world = World { stored: TierHeartbeat { interval_ms: 60_000, ..Default::default() }, ..World::default() };
    world.start(1, &[1]);
    assert!(world.run(150).is_empty());
    assert_eq!(world.run(5), [1]);
}

#[test]
fn after_a_restore_only_a_store_with_a_restored_folder_gets_the_identity() {
    let mut image = Image::default();
    let topic_id = Uuid([2; 16]);
    let pointer = TierPointer { manifest: "first".into(), ..Default::default() };
    let records: [MetadataRecord; 4] = [
        TopicRecord { name: "t".into(), topic_id }.into(),
        PartitionRecord { topic_id, partition_id: 0, replicas: vec![1], isr: vec![1], ..Default::default() }.into(),
        TierTopicRecord { topic_id, generation: 0, is_tiered: true, is_backup: false }.into(),
        TierPointerRecord { topic_id, partition: 0, pointer }.into(),
    ];
    for record in records {
        assert!(may_identify(&image, "cluster", &[]));
        image.apply(&record, &mut Delta::default()).unwrap();
    }
    assert!(!may_identify(&image, "cluster", &["backup".into()]));
    assert!(may_identify(&image, "cluster", &[topic_id.to_string()]));
}
