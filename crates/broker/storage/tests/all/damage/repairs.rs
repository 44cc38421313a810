//! Replicas find their corrupt ranges, and fill them from each other.

use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use host::sim::{SeededRandom, SimDisk};
use host::{Disk, OpenMode};
use protocol::compression::Compression;
use protocol::records::{BatchBuilder, end_txn_marker, read_end_txn, set_base_offset_and_epoch};
use storage::{
    AcceptedLoss, Log, LogConfig, LogDir, ReadLimit, ReadRequest, Repair, RepairResponse, Scan, StorageError,
};

use crate::support::*;

const EPOCH: i32 = 9;

struct Replica {
    disk: SimDisk,
    dir: Arc<LogDir>,
    log: Arc<Log>,
}

impl Replica {
    fn open(disk: SimDisk) -> Replica {
        let (dir, _) = open(&disk, disk.changes()).expect("the disk works");
        let log = dir.create_log(&id("t", 0), small_segments()).expect("the disk works");
        log.become_follower(EPOCH).expect("the log has no role");
        log.raise_high_watermark(log.log_end_offset());
        Replica { disk, dir, log }
    }

    fn with(batches: &[Bytes]) -> Replica {
        let replica = Replica::open(SimDisk::new());
        for batch in batches {
            replica.log.append_fetched(batch.clone(), EPOCH).expect("it follows").wait().expect("the disk works");
        }
        replica.restart(|_| {})
    }

    fn restart(self, meanwhile: impl FnOnce(&Replica)) -> Replica {
        self.dir.close().expect("the disk works");
        meanwhile(&self);
        Replica::open(self.disk)
    }

    fn crash(self, seed: u64) -> Replica {
        self.disk.lose_power(&SeededRandom::new(seed));
        drop((self.dir, self.log));
        Replica::open(self.disk)
    }

    fn segments(&self) -> Vec<PathBuf> {
        self.disk.files("t-0/").into_iter().filter(|path| path.extension().is_some_and(|it| it == "log")).collect()
    }

    fn remove(&self, segments: Range<usize>) {
        for path in self.segments()[segments].iter() {
            self.disk.remove_file(path).expect("it exists");
        }
        self.disk.sync_dir(self.log.dir()).expect("the disk works");
    }

    /// Flips two bits in each of these bytes of a stored batch.
    fn damage(&self, batch: &[u8], bytes: Range<usize>) {
        self.flip(batch, bytes.flat_map(|byte| [byte * 8 + 1, byte * 8 + 4]));
    }

    fn flip(&self, batch: &[u8], bits: impl IntoIterator<Item = usize>) {
        let find = |path: PathBuf| {
            let content = storage::files::load_whole(&self.disk, &path).ok()??;
            Some((content.windows(batch.len()).position(|window| window == batch)?, path))
        };
        let (position, path) = self.segments().into_iter().find_map(find).expect("a segment has the batch");
        for bit in bits {
            self.disk.flip_bit(&path, (position * 8 + bit) as u64).expect("it exists");
        }
    }

    fn scan(&self) -> Vec<(i64, i64)> {
        Scan::all(&self.log).into_iter().for_each(finish);
        self.corrupt_ranges()
    }

    fn scan_suspects(&self) -> Vec<(i64, i64)> {
        std::iter::from_fn(|| Scan::next_suspect(&self.dir)).for_each(finish);
        self.corrupt_ranges()
    }

    fn corrupt_ranges(&self) -> Vec<(i64, i64)> {
        self.log.corrupt_ranges().into_iter().map(|range| (range.start, range.end)).collect()
    }

    /// Gives up the offsets that no source has.
    fn repair(&self, sources: &[&Replica]) -> Result<(), StorageError> {
        for mut repair in Repair::all(&self.log) {
            'offsets: while let Some(offset) = repair.wanted() {
                let mut lost_below = i64::MAX;
                for source in sources {
                    lost_below =
                        lost_below.min(repair.add_response(&RepairResponse::read(&source.log, offset)?, false));
                    if repair.wanted() != Some(offset) {
                        continue 'offsets;
                    }
                }
                assert!(lost_below > offset);
                repair.lose_below(lost_below);
            }
            repair.accept_loss(&AcceptedLoss { offsets: repair.lost(), ..AcceptedLoss::default() });
            repair.apply(&self.dir)?;
        }
        Ok(())
    }

    fn stored(&self) -> Vec<Bytes> {
        read_all(&self.log, self.log.local_log_start_offset()).into_iter().map(|(_, batch)| batch).collect()
    }

    /// Reads as the broker does for a client.
    fn verified(&self) -> Option<Vec<u8>> {
        let data = self.log.read(ReadRequest { max_bytes: 1 << 20, ..from(0) }).ok()?.data;
        Some(self.log.load(data).ok()??.to_vec())
    }

    fn epoch_file(&self) -> PathBuf {
        self.log.dir().join("leader-epoch-checkpoint")
    }

    fn compacted(self) -> Replica {
        self.log.update_config(LogConfig { compacted: true, ..small_segments() });
        self
    }
}

fn finish(mut scan: Scan) {
    while scan.step().expect("the disk works") > 0 {}
}

fn at(offset: i64, batch: Bytes) -> Bytes {
    let mut batch = BytesMut::from(batch);
    set_base_offset_and_epoch(&mut batch, offset, EPOCH);
    batch.freeze()
}

/// Returns four segments of batches with one record each.
fn batches() -> Vec<Bytes> {
    (0..160).map(|offset| at(offset, batch(offset as u64, 1, 100))).collect()
}

/// Adds a transaction that starts at offset 5, and is aborted at this offset.
fn with_abort_at(offset: usize) -> Vec<Bytes> {
    let mut batches = batches();
    let first = BatchBuilder::new(0, Compression::None).producer(9, 0, 0).transactional();
    batches[5] = at(5, first.append(NOW_MS, None, Some(b"aborted"), &[]).build());
    batches[offset] = at(offset as i64, end_txn_marker(NOW_MS, 9, 0, false, 0));
    batches
}

fn from(offset: i64) -> ReadRequest {
    ReadRequest { offset, max_bytes: 4_000, min_one_batch: true, up_to: ReadLimit::LastStable }
}

#[sim::test]
fn three_replicas_with_different_damage_in_any_bytes_restore_all_batches() {
    let batches = batches();
    for seed in seeds("REPAIRS", 0..30) {
        let random = SeededRandom::new(seed);
        let replicas = [(); 3].map(|()| Replica::with(&batches));
        let first = random.below(20) as usize;
        for (number, batch) in batches.iter().skip(first).step_by(5 + random.below(20) as usize).enumerate() {
            let start = random.below(70) as usize;
            replicas[number % 3].damage(batch, start..start + (1 << random.below(6)));
        }
        assert!(replicas.iter().all(|replica| !replica.scan().is_empty()), "seed {seed}");
        for index in 0..3 {
            replicas[index].repair(&[&replicas[(index + 1) % 3], &replicas[(index + 2) % 3]]).unwrap();
        }
        for replica in replicas {
            assert!(replica.corrupt_ranges().is_empty() && replica.stored() == batches, "seed {seed}");
            assert!(replica.crash(seed).stored() == batches, "seed {seed}");
        }
    }
}

#[sim::test]
fn a_read_reveals_a_corrupt_range_which_reads_then_refuse_also_after_a_restart() {
    let (batches, replica) = (batches(), Replica::with(&batches()));
    replica.damage(&batches[7], 80..90);
    assert_eq!(replica.verified(), None);
    assert_eq!(replica.scan_suspects(), [(7, 8)]);
    assert_eq!(bytes_of(replica.log.read(from(0)).unwrap().data).unwrap(), batches[..7].concat());
    assert!(replica.log.read(from(7)).is_err());
    assert_eq!(read_all(&replica.log, 8).len(), 152);
    assert_eq!(replica.restart(|_| {}).scan_suspects(), [(7, 8)]);
}

#[sim::test]
fn a_power_failure_at_any_step_of_a_repair_loses_nothing() {
    let (batches, source) = (batches(), Replica::with(&batches()));
    for step in 0.. {
        let replica = Replica::with(&batches).restart(|it| {
            for gone in [2..3, 0..1] {
                it.remove(gone);
            }
        });
        // As after retention. With a torn snapshot, the first records would need a new copy.
        for path in replica.disk.files(".snapshot") {
            replica.disk.open(&path, host::OpenMode::Existing).unwrap().sync_data().unwrap();
        }
        replica.damage(&batches[150], 80..90);
        assert_eq!(replica.scan().len(), 3);
        replica.disk.cut_power_after(step, 100);
        let is_complete = replica.repair(&[&source]).is_ok() && !replica.disk.is_off();
        let replica = replica.crash(step);
        assert!(replica.scan().is_empty() || !is_complete);
        replica.repair(&[&source]).unwrap();
        assert!(replica.stored() == batches, "step {step}");
        if is_complete {
            break;
        }
    }
}

#[sim::test]
fn no_reader_skips_a_missing_segment_or_gets_the_records_that_its_marker_aborts() {
    let batches = with_abort_at(60);
    let replica = Replica::with(&batches).restart(|it| it.remove(1..3));
    assert!(replica.log.read_with_aborted(from(5)).is_err() && replica.log.read(from(60)).is_err());
    assert_eq!(replica.scan_suspects().len(), 1);
    replica.repair(&[&Replica::with(&batches)]).unwrap();
    assert!(replica.stored() == batches);
    assert_eq!(replica.log.read_with_aborted(from(5)).unwrap().1.len(), 1);
}

#[sim::test]
fn a_shortened_segment_of_a_compacted_log_or_a_single_replica_exposes_no_aborted_record() {
    let batches = with_abort_at(8);
    let cut =
        |it: &Replica| it.disk.open(&it.segments()[0], OpenMode::Existing)?.set_len(batches[..8].concat().len() as u64);
    let replica = Replica::with(&batches).restart(|it| cut(it).unwrap()).compacted();
    replica.log.become_leader(EPOCH + 1).unwrap();
    assert!(replica.log.read_with_aborted(from(5)).is_err());
    assert_eq!(replica.scan_suspects().len(), 1);
    replica.repair(&[&Replica::with(&batches)]).unwrap();
    assert!(replica.stored() == batches);
}

#[sim::test]
fn the_accepted_loss_of_the_end_of_a_segment_keeps_its_abort() {
    let batches = with_abort_at(8);
    let size = batches[..8].concat().len() as u64;
    let cut = |it: &Replica| it.disk.open(&it.segments()[0], OpenMode::Existing)?.set_len(size);
    let replica = Replica::with(&batches).restart(|it| cut(it).unwrap());
    replica.scan();
    replica.repair(&[]).unwrap();
    assert!(read_end_txn(&replica.stored()[8]).unwrap().is_some());
}

#[sim::test]
fn files_that_are_deleted_or_shortened_under_a_running_broker_return() {
    let replica = Replica::with(&batches());
    replica.disk.open(&replica.segments()[0], OpenMode::Existing).unwrap().set_len(1_000).unwrap();
    replica.remove(2..4);
    assert_eq!(replica.scan().len(), 3);
    replica.repair(&[&Replica::with(&batches())]).unwrap();
    assert!(replica.stored() == batches());
}

#[sim::test]
fn missing_first_segments_raise_the_log_start_only_as_far_as_no_replica_has_them() {
    let [replica, single] = [(); 2].map(|()| Replica::with(&batches()).restart(|it| it.remove(0..2)));
    let source = Replica::with(&batches());
    source.log.advance_log_start(10).unwrap();
    assert_eq!((replica.log.local_log_start_offset(), replica.log.read(from(0)).is_err()), (0, true));
    (0..2).try_for_each(|_| replica.repair(&[&source])).unwrap();
    assert!(replica.stored() == batches()[10..]);
    single.log.become_leader(EPOCH + 1).unwrap();
    assert!(single.log.local_log_start_offset() > 90 && single.corrupt_ranges().is_empty());
}

#[sim::test]
fn missing_first_records_stay_unreadable_after_a_truncation_below_the_first_segment() {
    let replica = Replica::with(&batches()).restart(|it| it.remove(0..2));
    replica.log.truncate(10, EPOCH).unwrap();
    assert_eq!(replica.log.corrupt_ranges().first(), Some(&(0..10)));
    let replica = replica.crash(1);
    assert_eq!(replica.log.corrupt_ranges().first(), Some(&(0..10)));
    assert!(replica.log.read(from(0)).is_err());
}

#[sim::test]
fn a_transaction_stays_open_if_a_crash_follows_deletions_above_the_stored_recovery_point() {
    let batches = with_abort_at(159);
    let replica = Replica::with(&batches[..158]);
    replica.log.append_fetched(batches[158].clone(), EPOCH).unwrap().wait().unwrap();
    // Retention on a full disk leaves these files.
    let snapshot = replica.segments()[1].with_extension("snapshot");
    replica.disk.open(&snapshot, OpenMode::Existing).unwrap().sync_data().unwrap();
    replica.remove(0..1);
    let checkpoint = replica.log.dir().with_file_name("recovery-point-offset-checkpoint");
    storage::files::store_whole(&replica.disk, &checkpoint, b"0\n1\nt 0 0\n").unwrap();
    let replica = replica.crash(1);
    assert_eq!(replica.log.producer_count(), 1);
    replica.log.append_fetched(batches[159].clone(), EPOCH).unwrap().wait().unwrap();
    replica.repair(&[&Replica::with(&batches)]).unwrap();
    assert_eq!(replica.log.aborted_transactions(5, 6).unwrap().len(), 1);
}

#[sim::test]
fn missing_first_records_need_a_new_copy_if_a_damaged_snapshot_has_lost_their_transaction() {
    let batches = with_abort_at(159);
    let replica = Replica::with(&batches[..159]).restart(|it| {
        it.remove(0..1);
        for path in it.disk.files(".snapshot").iter() {
            it.disk.flip_bit(path, 100).unwrap();
        }
    });
    replica.log.append_fetched(batches[159].clone(), EPOCH).unwrap().wait().unwrap();
    let missing = replica.log.corrupt_ranges();
    replica.repair(&[&Replica::with(&batches)]).unwrap();
    assert_eq!(replica.log.local_log_start_offset(), 0);
    assert_eq!(replica.log.corrupt_ranges(), missing);
    assert!(replica.log.read(from(5)).is_err());
}

#[sim::test]
fn a_power_failure_at_any_step_of_a_deletion_above_the_stored_recovery_point_keeps_the_producers() {
    for step in 0.. {
        let replica = Replica::with(&with_abort_at(159)[..159]);
        let checkpoint = replica.log.dir().with_file_name("recovery-point-offset-checkpoint");
        storage::files::store_whole(&replica.disk, &checkpoint, b"0\n1\nt 0 0\n").unwrap();
        replica.disk.cut_power_after(step, 100);
        let is_complete = replica.log.advance_log_start(159).is_ok() && !replica.disk.is_off();
        assert_eq!(replica.crash(step).log.producer_count(), 1, "step {step}");
        if is_complete {
            break;
        }
    }
}

#[sim::test]
fn an_accepted_loss_keeps_the_damaged_bytes_and_the_abort_and_a_follower_can_copy_the_log() {
    let batches = with_abort_at(8);
    let [replica, other] = [(); 2].map(|()| Replica::with(&batches));
    for batch in batches[6..11].iter() {
        replica.damage(batch, 0..70);
    }
    for batch in batches[7..12].iter() {
        other.damage(batch, 65..70);
    }
    assert_eq!([replica.scan(), other.scan()], [[(6, 11)], [(7, 12)]]);
    replica.repair(&[&other]).unwrap();
    other.repair(&[&replica]).unwrap();
    let stored = replica.stored();
    assert!(stored[..7] == batches[..7] && stored[10..] == batches[11..] && stored == other.stored());
    assert!(read_end_txn(&stored[8]).unwrap().is_some() && header(&stored[9]).records_count == 0);
    assert_eq!(replica.disk.files(".saved").len(), 1);
    for replica in [replica.crash(1), Replica::with(&stored)] {
        assert_eq!((replica.scan().len(), replica.log.aborted_transactions(0, 160).unwrap().len()), (0, 1));
    }
}

#[sim::test]
fn a_batch_inside_a_value_is_not_taken_for_a_record() {
    let mut batches = batches();
    let forged = at(7, batch(999, 1, 10));
    batches[7] = at(7, BatchBuilder::new(0, Compression::None).append(NOW_MS, None, Some(&forged), &[]).build());
    let replica = Replica::with(&batches);
    replica.damage(&batches[7], 0..30);
    assert_eq!(replica.scan(), [(7, 8)]);
}

#[sim::test]
fn the_cleaner_keeps_the_mark_of_an_accepted_loss() {
    let keyed = || BatchBuilder::new(0, Compression::None).append(NOW_MS, Some(b"key"), Some(&[7; 100]), &[]).build();
    let batches = Vec::from_iter((0..160).map(|offset| at(offset, keyed())));
    let replica = Replica::with(&batches).compacted();
    replica.damage(&batches[3], 80..90);
    replica.scan();
    replica.repair(&[]).unwrap();
    let mark = replica.stored()[3].clone();
    assert_eq!(header(&mark).base_sequence.to_be_bytes(), *b"LOST");
    let (host, dirs) = (host(&replica.disk, 1), vec![replica.dir.clone()]);
    storage::Cleaner::new(host, dirs, storage::CleanerSettings::default).clean_filthiest().unwrap();
    assert!(replica.stored().contains(&mark) && !replica.stored().contains(&batches[4]));
}

#[sim::test]
fn the_cleaner_leaves_a_segment_with_a_corrupt_range_until_its_repair() {
    let keyed = || BatchBuilder::new(0, Compression::None).append(NOW_MS, Some(b"key"), Some(&[7; 100]), &[]).build();
    let batches = Vec::from_iter((0..160).map(|offset| at(offset, keyed())));
    let replica = Replica::with(&batches).compacted();
    let (host, dirs) = (host(&replica.disk, 1), vec![replica.dir.clone()]);
    let cleaner = storage::Cleaner::new(host, dirs, storage::CleanerSettings::default);
    replica.damage(&batches[3], 80..90);
    replica.scan();
    cleaner.clean_filthiest().unwrap();
    assert_eq!(replica.corrupt_ranges(), [(3, 4)]);
    replica.repair(&[&Replica::with(&batches)]).unwrap();
    assert!(replica.stored().contains(&batches[3]));
    cleaner.clean_filthiest().unwrap();
    assert!(!replica.stored().contains(&batches[3]));
}

#[sim::test]
fn a_compacted_log_takes_only_the_batch_that_it_had() {
    let own = Vec::from_iter(batches().into_iter().step_by(2));
    let replica = Replica::with(&own).compacted();
    let source = Replica::with(&batches());
    assert_eq!(replica.scan(), []);
    replica.damage(&own[3], 80..90);
    replica.scan();
    replica.repair(&[&source]).unwrap();
    assert!(replica.stored() == own);
    // Without its header, nothing shows which of the source's records the log had.
    replica.damage(&own[3], 0..30);
    replica.scan();
    replica.repair(&[&source]).unwrap();
    assert_eq!(replica.corrupt_ranges(), [(5, 8)]);
}

#[sim::test]
fn a_read_across_a_gap_into_a_corrupt_range_is_not_taken_for_the_end_of_the_log() {
    let replica = Replica::with(&batches()).restart(|it| it.remove(1..2)).compacted();
    let first = Scan::all(&replica.log)[1].base_offset();
    replica.damage(&batches()[first as usize], 80..90);
    assert_eq!(replica.scan(), [(first, first + 1)]);
    assert!(replica.log.read(from(first - 1)).is_err());
}

#[sim::test]
fn a_truncation_behind_a_damaged_length_or_last_offset_succeeds_after_the_repair() {
    let batches = batches();
    for bytes in [9..10, 26..27] {
        let replica = Replica::with(&batches).restart(|it| it.damage(&batches[20], bytes));
        replica.log.truncate(21, EPOCH).unwrap_err();
        assert_eq!(replica.scan_suspects(), [(20, 21)]);
        // The broker repeats the truncation every second.
        replica.log.truncate(21, EPOCH).unwrap_err();
        replica.repair(&[&Replica::with(&batches[..21])]).unwrap();
        replica.log.truncate(21, EPOCH).unwrap();
        assert_eq!(replica.crash(1).stored(), batches[..21]);
    }
}

#[sim::test]
fn a_truncation_in_the_tail_waits_for_the_repair_of_a_damaged_offset_or_count_in_the_file() {
    let batches = batches();
    for bytes in [6..7, 57..58] {
        let replica = Replica::open(SimDisk::new());
        for batch in &batches[..5] {
            replica.log.append_fetched(batch.clone(), EPOCH).unwrap().wait().unwrap();
        }
        replica.dir.checkpoint().unwrap();
        replica.damage(&batches[1], bytes);
        assert_eq!(replica.scan(), [(1, 2)]);
        replica.log.truncate(2, EPOCH).unwrap_err();
        replica.repair(&[&Replica::with(&batches[..2])]).unwrap();
        replica.log.truncate(2, EPOCH).unwrap();
        replica.log.append_fetched(batches[2].clone(), EPOCH).unwrap().wait().unwrap();
        assert_eq!(replica.restart(|_| {}).stored(), batches[..3]);
    }
}

#[sim::test]
fn a_truncation_far_behind_a_damaged_offset_keeps_the_transaction_of_that_batch() {
    let batches = with_abort_at(150);
    for end in [30, 70] {
        let replica = Replica::with(&batches).restart(|it| it.damage(&batches[5], 6..7));
        for path in replica.disk.files(".snapshot").iter() {
            replica.disk.remove_file(path).unwrap();
        }
        replica.log.truncate(end, EPOCH).unwrap_err();
        assert_eq!(replica.scan_suspects(), [(5, 6)]);
        // The follower can try again before the repair.
        replica.log.truncate(end, EPOCH).unwrap_err();
        replica.repair(&[&Replica::with(&batches)]).unwrap();
        replica.log.truncate(end, EPOCH).unwrap();
        assert_eq!(replica.log.last_stable_offset(), 5, "at {end}");
        assert_eq!(replica.crash(1).stored(), batches[..end as usize]);
    }
}

#[sim::test]
fn a_slow_check_revives_no_corrupt_range_and_a_truncation_hides_none() {
    let replica = Replica::with(&batches()).restart(|it| it.remove(1..2));
    let mut slow = Scan::all(&replica.log).remove(0);
    slow.step().unwrap();
    replica.scan();
    replica.repair(&[&Replica::with(&batches())]).unwrap();
    finish(slow);
    assert_eq!(replica.corrupt_ranges(), []);
    replica.damage(&batches()[150], 80..90);
    replica.scan();
    replica.log.truncate(158, EPOCH).unwrap();
    assert_eq!(replica.scan_suspects(), [(150, 151)]);
}

#[sim::test]
fn each_replica_saves_its_damaged_bytes_of_an_accepted_loss() {
    let [first, second] = [(); 2].map(|()| Replica::with(&batches()));
    for replica in [&first, &second] {
        replica.damage(&batches()[7], 80..90);
        replica.scan();
    }
    for (replica, source) in [(&first, &second), (&second, &first)] {
        replica.repair(&[source]).unwrap();
        assert!(replica.corrupt_ranges().is_empty());
        assert!(!replica.disk.files("-stray").is_empty());
    }
}

#[sim::test]
fn first_records_that_are_damaged_on_the_other_replica_do_not_count_as_deleted() {
    let replica = Replica::with(&batches()).restart(|it| it.remove(0..1));
    let mut repair = Repair::all(&replica.log).remove(0);
    let end = repair.add_response(&RepairResponse::DamagedBelow(3), true);
    repair.lose_below(end);
    assert!(!repair.accept_loss(&AcceptedLoss::default()));
}

#[sim::test]
fn a_repair_takes_no_batch_of_another_leader_and_ends_with_a_truncation_or_a_deletion() {
    let changes: [fn(&Arc<Log>); 2] =
        [|log| log.truncate(3, EPOCH).unwrap(), |log| log.advance_log_start(100).unwrap()];
    for (change, kept) in changes.into_iter().zip([0..3, 100..160]) {
        let (batches, replica) = (batches(), Replica::with(&batches()));
        replica.damage(&batches[7], 80..90);
        replica.scan();
        let mut repair = Repair::all(&replica.log).remove(0);
        let mut diverged = batches[7].to_vec();
        set_base_offset_and_epoch(&mut diverged, 7, 0);
        assert_eq!(repair.add_response(&RepairResponse::Batches(diverged.into()), false), 7);
        assert_eq!(repair.add_response(&RepairResponse::Batches(batches[7].clone()), false), 8);
        change(&replica.log);
        assert_eq!(repair.apply(&replica.dir).unwrap(), storage::RepairOutcome::Postponed);
        assert!(replica.corrupt_ranges().is_empty() && replica.stored() == batches[kept]);
    }
}

#[sim::test]
fn a_log_whose_damage_prevents_a_truncation_can_start_again() {
    let batches = batches();
    for (damaged, bytes) in (18..24).flat_map(|damaged| [(damaged, 9..10), (damaged, 0..61)]) {
        let replica = Replica::with(&batches).restart(|it| it.damage(&batches[damaged], bytes));
        let Err(error) = replica.log.truncate(21, EPOCH).or_else(|_| replica.log.truncate(21, EPOCH)) else {
            assert_eq!(replica.log.log_end_offset(), 21);
            continue;
        };
        assert!(matches!(&error, storage::AppendError::Storage(error) if error.is_damaged_batch()), "{error}");
        replica.dir.checkpoint().unwrap();
        replica.dir.save_before_new_copy(&replica.log).unwrap();
        replica.log.truncate_fully_and_start_at(0, EPOCH).unwrap();
        replica.log.append_fetched(batches[0].clone(), EPOCH).unwrap().wait().unwrap();
        assert_eq!(replica.crash(1).stored(), batches[..1]);
    }
}

#[sim::test]
fn an_interrupted_swap_with_a_damaged_end_removes_no_segment() {
    // The base offset leads beyond the log, and the last offset into the next segment.
    for bytes in [6..7, 26..27] {
        let replica = Replica::with(&batches());
        let second_base = Scan::all(&replica.log)[1].base_offset();
        replica.dir.close().unwrap();
        replica.damage(&batches()[second_base as usize - 1], bytes);
        let segments = replica.segments();
        replica.disk.rename(&segments[0], &segments[0].with_extension("log.swap")).unwrap();
        let original = segments[0].with_extension("log.deleted");
        storage::files::store_whole(&replica.disk, &original, b"original").unwrap();
        let (dir, _) = open(&replica.disk, 1).unwrap();
        assert!(replica.disk.exists(&original));
        assert_eq!(replica.segments(), segments[1..]);
        assert!(dir.is_unopened(&replica.log.id().topic_partition()));
    }
}

#[sim::test]
fn an_interrupted_swap_whose_flipped_base_offset_stays_within_the_log_removes_no_segment() {
    let replica = Replica::with(&batches());
    let last_offset = Scan::all(&replica.log)[1].base_offset() - 1;
    assert!(last_offset < 64, "the flip must add 64");
    replica.dir.close().unwrap();
    replica.flip(&batches()[last_offset as usize], [7 * 8 + 6]);
    let segments = replica.segments();
    replica.disk.rename(&segments[0], &segments[0].with_extension("log.swap")).unwrap();
    let (dir, _) = open(&replica.disk, 1).unwrap();
    assert_eq!(replica.segments(), segments[1..]);
    assert!(dir.is_unopened(&replica.log.id().topic_partition()));
}

const EPOCHS: [i32; 9] = [0, 0, 1, 1, 2, 4, 4, 5, 8];

/// Returns a batch of one record for each epoch.
fn in_epochs(epochs: &[i32]) -> Vec<Bytes> {
    let build = |(offset, epoch): (i64, &i32)| {
        let builder = BatchBuilder::new(offset, Compression::None).leader_epoch(*epoch);
        builder.append(NOW_MS + offset, None, Some(b"value"), &[]).build()
    };
    (0..).zip(epochs).map(build).collect()
}

#[sim::test]
fn a_flipped_epoch_reaches_no_reader_and_is_repaired_also_without_another_replica() {
    let batches = in_epochs(&EPOCHS);
    let source = Replica::with(&batches);
    for (number, bit) in (0..batches.len()).flat_map(|number| [120, 122, 103].map(|bit| (number, bit))) {
        for sources in [&[&source][..], &[]] {
            let replica = Replica::with(&batches).restart(|it| it.flip(&batches[number], [bit]));
            assert_eq!(replica.log.epochs(), source.log.epochs(), "batch {number}, bit {bit}");
            assert_eq!(replica.verified(), None);
            assert_eq!(replica.scan_suspects(), [(number as i64, number as i64 + 1)]);
            replica.repair(sources).unwrap();
            assert_eq!(replica.verified(), Some(batches.concat()), "batch {number}, bit {bit}");
        }
    }
}

#[sim::test]
fn a_torn_checksum_does_not_let_a_flipped_epoch_replace_the_epoch_file() {
    let batches = in_epochs(&[0, 1, 1]);
    let source = Replica::with(&batches);
    for torn in [&[][..], &[0; 8], &[7; 4], &[7; 8]] {
        let replica = Replica::with(&batches).restart(|it| {
            it.flip(&batches[0], [122]);
            storage::files::store_whole(&it.disk, &it.epoch_file().with_extension("crc"), torn).unwrap();
        });
        assert_eq!(replica.log.epochs(), source.log.epochs(), "{torn:?}");
        assert_eq!(replica.scan_suspects(), [(0, 1)]);
        replica.repair(&[&source]).unwrap();
        assert_eq!(replica.verified(), Some(batches.concat()), "{torn:?}");
    }
}

#[sim::test]
fn a_flipped_digit_of_the_epoch_file_is_corrected_by_the_start_or_else_by_a_replica() {
    let batches = in_epochs(&EPOCHS);
    let source = Replica::with(&batches);
    for (bit, has_checksum) in (2..14).flat_map(|digit| [true, false].map(|it| (16 * digit, it))) {
        let replica = Replica::with(&batches).restart(|it| {
            it.disk.flip_bit(&it.epoch_file(), bit).unwrap();
            if !has_checksum {
                it.disk.remove_file(&it.epoch_file().with_extension("crc")).unwrap();
            }
        });
        if !has_checksum {
            replica.scan_suspects();
            replica.repair(&[&source]).unwrap();
        }
        assert_eq!(replica.log.epochs(), source.log.epochs(), "bit {bit}, {has_checksum}");
        assert_eq!(replica.crash(bit).verified(), Some(batches.concat()), "bit {bit}, {has_checksum}");
    }
}

#[sim::test]
fn a_repair_restores_the_start_of_an_epoch_in_a_corrupt_range_after_the_loss_of_the_epoch_file() {
    let batches = in_epochs(&EPOCHS);
    let source = Replica::with(&batches);
    let replica = Replica::with(&batches);
    // A closed segment keeps its damage during a start.
    replica.log.append_fetched(at(9, batch(9, 1, 8_000)), EPOCH).unwrap().wait().unwrap();
    let epochs = replica.log.epochs();
    let replica = replica.restart(|it| {
        it.damage(&batches[2], 0..30);
        it.disk.remove_file(&it.epoch_file()).unwrap();
    });
    assert_eq!(replica.scan_suspects(), [(2, 3)]);
    replica.repair(&[&source]).unwrap();
    assert_eq!(replica.log.epochs(), epochs);
    assert_eq!(replica.crash(1).verified(), Some(batches.concat()));
}

#[sim::test]
fn a_log_whose_epochs_really_fall_stays_readable() {
    let batches = in_epochs(&[0, 7, 7, 7, 2, 2, 2]);
    let replica = Replica::with(&batches);
    assert_eq!(replica.scan(), []);
    assert_eq!(replica.verified(), Some(batches.concat()));
}

#[sim::test]
fn the_cleaner_returns_to_a_segment_whose_corrupt_range_has_vanished() {
    let keyed = || BatchBuilder::new(0, Compression::None).append(NOW_MS, Some(b"key"), Some(&[7; 100]), &[]).build();
    let batches = Vec::from_iter((0..160).map(|offset| at(offset, keyed())));
    let replica = Replica::with(&batches).compacted();
    let (host, dirs) = (host(&replica.disk, 1), vec![replica.dir.clone()]);
    let cleaner = storage::Cleaner::new(host, dirs, storage::CleanerSettings::default);
    for corrupt_ranges in [&[(0, 1)][..], &[]] {
        replica.disk.flip_bit(&replica.segments()[0], 800).unwrap();
        assert_eq!(replica.scan(), corrupt_ranges);
        cleaner.clean_filthiest().unwrap();
    }
    assert!(!replica.stored().contains(&batches[3]));
}
