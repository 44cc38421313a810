//! Tests reads while the followers do not replicate the log.

use coordinator::{Reply, Request, Settings, offset_fetch_response};
use coordinator_runtime::Token;
use proptest::prelude::*;
use protocol::ErrorCode;
use protocol::messages::ListGroupsRequest;

use crate::support::TestCoordinator;
use crate::support::requests::GROUP;

/// Returns a coordinator that has acknowledged offset 1 and commits nothing more.
fn stalled() -> TestCoordinator {
    let mut group = TestCoordinator::new(Settings::default());
    let token = commit(&mut group, 1);
    assert_eq!(group.committed(token), 0);
    group.is_stalled = true;
    group
}

fn commit(group: &mut TestCoordinator, offset: i64) -> Token {
    let token = group.send_commit("", -1, 0, offset);
    group.write();
    token
}

fn fetch(group: &mut TestCoordinator, partition: i32) -> i64 {
    let token = group.send_fetch(partition);
    offset(group, token).unwrap()
}

/// Returns the fetched offset, or `None` after an error. Version 1 keeps the partitions of a failed group.
fn offset(group: &mut TestCoordinator, token: Token) -> Option<i64> {
    let Some(Reply::OffsetFetch(reply)) = group.reply(token) else { panic!("no reply") };
    let partition = &offset_fetch_response(1, vec![reply]).topics[0].partitions[0];
    assert!(partition.error_code == 0 || partition.committed_offset == -1);
    (partition.error_code == 0).then_some(partition.committed_offset)
}

fn assert_group_is_visible(group: &mut TestCoordinator) {
    let token = group.send(Request::ListGroups(ListGroupsRequest::default()));
    let Some(Reply::ListGroups(listed)) = group.reply(token) else { panic!("no reply") };
    assert_eq!((listed.error_code, listed.groups.len()), (0, 1));
    assert_eq!(group.state_name(), "Empty");
}

#[test]
fn reads_succeed_after_a_commit_has_timed_out() {
    let mut group = stalled();
    let write = commit(&mut group, 2);
    let read = group.send_fetch(0);
    group.send_commit("", -1, 1, 7);
    group.time_out();
    assert_eq!(group.committed(write), ErrorCode::CoordinatorNotAvailable.code());
    assert_eq!(offset(&mut group, read), Some(1));
    commit(&mut group, 3);
    assert_eq!((fetch(&mut group, 0), fetch(&mut group, 1)), (1, -1));
    assert_group_is_visible(&mut group);
}

#[test]
fn an_uncommitted_deletion_does_not_hide_offsets() {
    let mut group = stalled();
    group.send(Request::DeleteGroup { group_id: GROUP.to_owned() });
    group.time_out();
    assert_eq!(fetch(&mut group, 0), 1);
    group.flush();
    assert_eq!(fetch(&mut group, 0), -1);
}

#[test]
fn a_pipelined_fetch_reads_its_own_write_again_once_the_high_watermark_moves() {
    let mut group = stalled();
    commit(&mut group, 2);
    commit(&mut group, 3);
    group.time_out();
    group.commit_up_to(group.log.len() - 1);
    commit(&mut group, 4);
    let read = group.send_fetch(0);
    group.flush();
    assert_eq!(offset(&mut group, read), Some(4));
}

#[test]
fn a_new_leader_shows_groups_but_no_offsets_until_its_log_is_committed() {
    let mut group = stalled();
    group.fail_over(0);
    group.time_out();
    assert_group_is_visible(&mut group);
    let read = group.send_fetch(0);
    group.time_out();
    assert_eq!(offset(&mut group, read), None);
    group.flush();
    assert_eq!(fetch(&mut group, 0), 1);
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Commit,
    Fetch,
    Replicate,
    TimeOut,
}

const STEPS: &[Step] = &[Step::Commit, Step::Fetch, Step::Replicate, Step::TimeOut];

proptest! {
    /// Each commit stores the end offset of its record, so the high watermark is the newest committed value.
    #[test]
    fn every_fetch_returns_a_committed_offset_that_is_not_older_than_an_earlier_reply(
        steps in prop::collection::vec(prop::sample::select(STEPS), 0..80),
    ) {
        let mut group = stalled();
        let (mut high_watermark, mut seen) = (group.log.len(), 1);
        let mut waiting = Vec::new();
        for step in steps.into_iter().chain([Step::TimeOut]) {
            let next = group.log.len() as i64 + 1;
            match step {
                Step::Commit => waiting.push((commit(&mut group, next), Some(next))),
                Step::Fetch => waiting.push((group.send_fetch(0), None)),
                Step::Replicate => high_watermark = group.log.len().min(high_watermark + 1),
                Step::TimeOut => group.time_out(),
            }
            group.commit_up_to(high_watermark);
            let answered: Vec<_> = waiting.extract_if(.., |(token, _)| group.has_reply(*token)).collect();
            for (token, written) in answered {
                let shown = match written {
                    Some(_) if group.committed(token) != 0 => continue,
                    Some(written) => written,
                    None => offset(&mut group, token).unwrap(),
                };
                prop_assert!((seen..=high_watermark as i64).contains(&shown));
                seen = shown;
            }
        }
        prop_assert!(waiting.is_empty());
    }
}
