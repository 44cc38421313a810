//! Followers read the appends of a leader before its flush.

use std::io::ErrorKind;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use host::sim::SimDisk;
use storage::{AppendInfo, LogConfig, ReadLimit};

use crate::support::*;

#[sim::test]
fn an_append_reaches_and_wakes_only_followers_before_its_flush() {
    let disk = SimDisk::new();
    let (dir, _) = open(&disk, 1).unwrap();
    let log = dir.create_log(&id("t", 0), LogConfig::default()).unwrap();
    log.lead_followers(3).unwrap();
    log.raise_high_watermark(99);
    let readers = [ReadLimit::Follower, ReadLimit::HighWatermark].map(|up_to| {
        let calls = Arc::new(AtomicUsize::new(0));
        (up_to, calls.clone(), log.watch_up_to(up_to, Arc::new(move || _ = calls.fetch_add(1, Ordering::Relaxed))))
    });
    let _writes = disk.hold_writes("");
    for (is_fetchable, of_follower) in [(false, (0, 0)), (true, (2, 1))] {
        log.set_unflushed_fetchable(is_fetchable);
        log.append(batch(0, 1, 10), info()).unwrap();
        let seen =
            readers.each_ref().map(|(up_to, calls, _)| (log.readable_end(*up_to), calls.load(Ordering::Relaxed)));
        assert_eq!(seen, [of_follower, (0, 0)]);
    }
}

#[sim::test]
fn only_the_loss_of_fetchable_records_fences_the_current_epoch() {
    for (is_fetchable, epoch_at_loss) in [(false, 3), (true, 3), (true, 4)] {
        let disk = SimDisk::new();
        let (dir, _) = open(&disk, 1).unwrap();
        let log = dir.create_log(&id("t", 0), LogConfig::default()).unwrap();
        let append = |leader_epoch| log.append(batch(0, 1, 10), AppendInfo { leader_epoch, ..info() });
        log.lead_followers(3).unwrap();
        log.set_unflushed_fetchable(is_fetchable);
        let writes = disk.hold_writes("");
        let lost = append(3).unwrap();
        log.lead_followers(epoch_at_loss).unwrap();
        disk.fail_writes("", ErrorKind::StorageFull);
        drop(writes);
        assert!(lost.pending.wait().is_err());
        disk.heal();
        wait_until("the directory works again", || dir.checkpoint().is_ok() && log.log_end_offset() == 0);

        assert_eq!(
            (log.readable_end(ReadLimit::Follower), log.fenced_epoch()),
            (0, is_fetchable.then_some(epoch_at_loss))
        );
        assert_eq!(append(epoch_at_loss).is_err(), is_fetchable);
        log.lead_followers(5).unwrap();
        append(5).unwrap().pending.wait().unwrap();
    }
}
