//! A checkpoint writes only what has changed.

use std::io::ErrorKind;

use host::sim::SimDisk;
use storage::LogConfig;
use storage::files::offset_checkpoint::LOG_START;

use crate::support::*;

#[sim::test]
fn a_checkpoint_stores_the_log_start_offsets_only_after_a_change() {
    let disk = SimDisk::new();
    let (dir, _) = open(&disk, 0).unwrap();
    let log = dir.create_log(&id("t", 0), LogConfig::default()).unwrap();
    log.become_leader(info().leader_epoch).unwrap();
    let append = |number| log.append(batch(number, 1, 10), info()).unwrap().pending.wait().unwrap();
    append(0);
    dir.checkpoint().unwrap();

    disk.fail_writes(LOG_START, ErrorKind::StorageFull);
    append(1);
    dir.checkpoint().unwrap();

    dir.journal().wait_durable(log.delete_records(1).unwrap().unwrap()).unwrap();
    assert!(dir.checkpoint().is_err());
    disk.heal();
    dir.checkpoint().unwrap();

    disk.kill();
    let (dir, _) = open(&disk, 1).unwrap();
    assert_eq!(dir.log(&log.id().topic_partition()).unwrap().local_log_start_offset(), 1);
}
