//! The log of a witness begins with a gap. A broker that took the end of this gap for the log start offset would delete
//! its history.

use std::error::Error;
use std::path::Path;

use bytes::{Bytes, BytesMut};
use host::sim::{SeededRandom, SimDisk};
use protocol::records::set_base_offset_and_epoch;
use storage::LogDir;

use crate::support::*;

/// The batch with this number has leader epoch `number + 2`. Two batches fill a segment.
fn fetched(first: i64, number: i32) -> (i64, Bytes) {
    let offset = first + i64::from(number);
    let mut bytes = BytesMut::from(batch(0, 1, 3_000));
    set_base_offset_and_epoch(&mut bytes, offset, number + 2);
    (offset, bytes.freeze())
}

/// The state that the leader knows from the fetch requests.
#[derive(Default)]
struct Confirmed {
    batches: usize,
    log_start: i64,
}

fn follow(dir: &LogDir, log_start: i64, first: i64, confirmed: &mut Confirmed) -> Result<(), Box<dyn Error>> {
    let log = dir.create_log(&id("t", 0), small_segments())?;
    log.become_follower(5)?;
    for number in 0..3 {
        log.append_fetched(fetched(first, number).1, 5)?.wait()?;
        confirmed.batches += 1;
        log.follow_log_start(log_start)?.map_or(Ok(()), |lsn| dir.journal().wait_durable(lsn))?;
        confirmed.log_start = log_start;
    }
    Ok(dir.checkpoint().map(drop)?)
}

fn check(dir: &LogDir, log_start: i64, first: i64, confirmed: &Confirmed) {
    let Some(log) = dir.log(&id("t", 0).topic_partition()) else { return assert_eq!(confirmed.batches, 0) };
    assert!(
        [confirmed.log_start, log_start].contains(&log.local_log_start_offset()),
        "{}",
        log.local_log_start_offset()
    );
    // The witness discards a log that it has never confirmed.
    if confirmed.batches > 0 {
        assert_eq!(log.epochs().first().map(|it| (it.epoch, it.start_offset)), Some((2, first)));
        let expected = [0, 1, 2].map(|number| fetched(first, number));
        assert!(read_all(&log, first).starts_with(&expected[..confirmed.batches]));
    }
}

/// Cuts the power after a number of disk changes. Returns whether the witness had finished before.
fn survives(changes: u64, log_start: i64, first: i64, large_write_bytes: usize) -> bool {
    println!("{changes} changes, a gap from {log_start} to {first}, large writes from {large_write_bytes}");
    let disk = SimDisk::new();
    let random = SeededRandom::new(changes);
    let mut confirmed = Confirmed::default();
    let (dir, _) = open_with_large_writes(&disk, changes, large_write_bytes).expect("the disk works");
    dir.set_of_witness(true).expect("the disk works");
    disk.cut_power_after(changes, 100);
    let has_finished = follow(&dir, log_start, first, &mut confirmed).is_ok();
    disk.lose_power(&random);
    drop(dir);
    for start in 0..2 {
        if start == changes % 2 {
            storage::recover(host(&disk, changes), Path::new(DIR), small_options()).expect("the disk works");
        }
        let (dir, _) = open(&disk, changes).expect("the disk works");
        check(&dir, log_start, first, &confirmed);
        disk.lose_power(&random);
    }
    has_finished
}

#[sim::test]
fn a_witness_keeps_its_log_start_offset_and_first_epoch_after_a_power_failure_at_any_moment() {
    for (log_start, first) in [(7, 10), (0, 1 << 40), (7, 1 << 40)] {
        for large_write_bytes in [1, usize::MAX] {
            assert!((0..500).any(|changes| survives(changes, log_start, first, large_write_bytes)));
        }
    }
}
