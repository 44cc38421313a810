//! Histories in which other brokers had bugs, and behaviour that a recording cannot show.

use coordinator::transactions::{Phase, Settings};
use protocol::ErrorCode;

use crate::transactions::cluster::Cluster;
use crate::transactions::network::{Answer, Call, Caller, OFFSETS, Packet, STATE};
use crate::transactions::steps::parse_call;

/// Returns a cluster in which producer 0 has an open transaction in log 0.
fn ongoing() -> Cluster {
    let mut cluster = Cluster::new(Settings::default());
    cluster.play("init 5 a -1 -1 60000 => NONE 0 0");
    cluster.play("produce 12 a 0 0 0 0 => NONE");
    cluster
}

fn with_two_phase_commit() -> Cluster {
    let mut cluster = Cluster::new(Settings { allows_two_phase_commit: true, ..Settings::default() });
    cluster.play("init 6 a -1 -1 0 enable2_pc => NONE 0 0");
    cluster
}

fn is_marker(packet: &Packet) -> bool {
    matches!(packet, Packet::Call(_, Call::Marker(..)))
}

fn is_marker_outcome(packet: &Packet) -> bool {
    matches!(packet, Packet::Answer(Caller::Coordinator(..), _))
}

impl Cluster {
    /// Runs a step, but removes these packets from the network and returns them.
    fn intercept(&mut self, step: &str, is_blocked: fn(&Packet) -> bool) -> Vec<Packet> {
        self.call(parse_call(step));
        self.settle_except(is_blocked);
        std::mem::take(&mut self.network)
    }

    fn release(&mut self, packets: Vec<Packet>) {
        self.network.extend(packets);
        self.settle();
    }

    fn phase(&self) -> Phase {
        self.transactions.runtime.state().transactions()["a"].phase
    }

    fn error_of(&mut self, call: u64) -> Option<ErrorCode> {
        self.settle();
        self.take_answer(call).as_ref().map(Answer::error)
    }
}

/// KAFKA-17754
#[test]
fn a_late_end_does_not_end_the_next_transaction_in_version_2() {
    ongoing().play(
        "end 5 a 0 0 commit => NONE 0 1
         produce 12 a 0 1 0 0 => NONE
         end 5 a 0 0 commit => PRODUCER_FENCED -1 -1
         last_stable_offset 0 => 2",
    );
}

/// KAFKA-19999
#[test]
fn a_new_coordinator_repeats_the_markers() {
    let mut cluster = ongoing();
    cluster.intercept("end 5 a 0 0 commit", is_marker_outcome);
    cluster.elect(STATE, 0);
    cluster.play("end 5 a 0 0 commit => NONE 0 1");
    cluster.play("last_stable_offset 0 => 3");
}

/// KAFKA-16352
#[test]
fn the_outcome_of_an_earlier_marker_does_not_complete_a_transaction() {
    let mut cluster = ongoing();
    let earlier = cluster.intercept("end 4 a 0 0 commit", is_marker_outcome);
    cluster.elect(STATE, 0);
    cluster.play("add 3 a 0 0 0 => NONE");
    let markers = cluster.intercept("end 4 a 0 0 commit", is_marker);
    cluster.release(earlier);
    assert_eq!(cluster.phase(), Phase::PrepareCommit);
    cluster.release(markers);
    assert_eq!(cluster.phase(), Phase::CompleteCommit);
}

#[test]
fn a_transaction_does_not_complete_while_the_retry_of_a_marker_is_in_flight() {
    let mut cluster = ongoing();
    let late = cluster.intercept("end 4 a 0 0 commit", is_marker_outcome);
    cluster.release(late.iter().map(Packet::lost).collect());
    cluster.wait(10);
    let retry = std::mem::take(&mut cluster.network);
    cluster.release(late);
    assert_eq!(cluster.phase(), Phase::PrepareCommit);
    cluster.release(retry);
    assert_eq!(cluster.phase(), Phase::CompleteCommit);
}

/// KAFKA-20785
#[test]
fn a_commit_after_a_timeout_is_fenced() {
    ongoing().play(
        "wait 70000
         end 5 a 0 0 commit => PRODUCER_FENCED -1 -1
         end 5 a 0 0 abort => NONE 0 1",
    );
}

/// KAFKA-19367
#[test]
fn a_timeout_in_the_last_epoch_leads_to_a_new_producer_id() {
    for (transaction_version, epoch) in [(1, 0), (2, 1)] {
        Cluster::new(Settings { transaction_version, ..Settings::default() }).play(&format!(
            "store a 5 32766 1 0 0
             restart
             wait 10000
             produce 11 a 5 32766 0 0 => INVALID_PRODUCER_EPOCH
             init 5 a -1 -1 9 => NONE 1000 {epoch}"
        ));
    }
}

#[test]
fn a_producer_can_repeat_the_request_for_its_last_epoch() {
    Cluster::new(Settings::default()).play(
        "store a 5 32765 0 0
         restart
         init 5 a 5 32765 9 => NONE 5 32766
         init 5 a 5 32765 9 => NONE 5 32766",
    );
}

/// Redpanda 28554, KAFKA-17507
#[test]
fn an_offset_is_unstable_until_its_marker_is_acknowledged() {
    let mut cluster = ongoing();
    cluster.play(
        "commit_offset 0 1 => NONE
         send_offset 5 a 0 0 0 2 -1 => NONE
         restart
         fetch_offset 0 stable => UNSTABLE_OFFSET_COMMIT -1
         fetch_offset 0 any => NONE 1
         fetch_offset 1 stable => NONE -1",
    );
    cluster.intercept("end 5 a 0 0 commit", is_marker_outcome);
    cluster.play("fetch_offset 0 stable => NONE 2");
}

#[test]
fn an_offset_stays_unstable_while_the_followers_lack_its_marker() {
    let mut cluster = ongoing();
    cluster.play("send_offset 5 a 0 0 0 2 -1 => NONE");
    for marker in cluster.intercept("end 5 a 0 0 commit", is_marker) {
        cluster.deliver(marker);
    }
    assert!(cluster.uncommitted_logs().contains(&OFFSETS));
    cluster.time_out_commits();
    cluster.play("fetch_offset 0 stable => UNSTABLE_OFFSET_COMMIT -1");
}

/// Redpanda 31483
#[test]
fn retention_keeps_pending_offsets() {
    with_two_phase_commit().play(
        "commit_offset 0 1 => NONE
         commit_offset 1 1 => NONE
         send_offset 5 a 0 0 0 2 -1 => NONE
         wait 700000000
         end 5 a 0 0 commit => NONE 0 1
         fetch_offset 0 stable => NONE 2
         fetch_offset 1 stable => NONE -1",
    );
}

#[test]
fn retention_removes_the_group_of_an_aborted_transaction() {
    ongoing().play(
        "send_offset 5 a 0 0 0 2 -1 => NONE
         end 5 a 0 0 abort => NONE 0 1
         wait 600000
         delete_group => GROUP_ID_NOT_FOUND",
    );
}

#[test]
fn the_deletion_of_a_topic_deletes_its_pending_offsets() {
    ongoing().play(
        "send_offset 5 a 0 0 0 2 -1 => NONE
         delete_topic => NONE
         end 5 a 0 0 commit => NONE 0 1
         fetch_offset 0 stable => NONE -1",
    );
}

#[test]
fn the_timeout_counts_from_the_first_partition() {
    let mut cluster = ongoing();
    cluster.play("wait 60000");
    cluster.play("produce 12 a 0 0 1 0 => NONE");
    cluster.play("wait 10000");
    assert_eq!(cluster.phase(), Phase::CompleteAbort);
}

#[test]
fn a_two_phase_transaction_never_times_out() {
    with_two_phase_commit().play(
        "produce 12 a 0 0 0 0 => NONE
         wait 9000000000
         end 5 a 0 0 commit => NONE 0 1",
    );
}

#[test]
fn the_next_transaction_waits_for_the_markers_without_a_pause() {
    let mut cluster = ongoing();
    let markers = cluster.intercept("end 5 a 0 0 commit", is_marker);
    let [held, batched] = ["produce 12 a 0 1 0 0", "add 5 a 0 1 0 batched"].map(|step| cluster.call(parse_call(step)));
    assert_eq!(cluster.error_of(held), None);
    assert_eq!(cluster.error_of(batched), Some(ErrorCode::ConcurrentTransactions));
    cluster.release(markers);
    assert_eq!(cluster.error_of(held), Some(ErrorCode::None));
}

#[test]
fn held_requests_are_limited_in_number_and_time() {
    let mut cluster = ongoing();
    cluster.intercept("end 5 a 0 0 commit", is_marker);
    let calls = [(); 65].map(|()| cluster.call(parse_call("add 5 a 0 1 0")));
    assert_eq!(cluster.error_of(calls[63]), None);
    assert_eq!(cluster.error_of(calls[64]), Some(ErrorCode::ConcurrentTransactions));
    cluster.wait(100);
    assert_eq!(cluster.error_of(calls[63]), Some(ErrorCode::ConcurrentTransactions));
}

#[test]
fn a_transaction_cannot_outgrow_a_batch() {
    let mut cluster = ongoing();
    cluster.transactions.runtime.configure(|state| state.settings.batch_bytes_max = 180);
    cluster.play("add_offsets 4 a 0 0 => UNKNOWN_SERVER_ERROR");
    cluster.play("end 5 a 0 0 commit => NONE 0 1");
    assert!(cluster.logs[STATE].batches.iter().all(|batch| batch.bytes.len() <= 180));
}

#[test]
fn an_id_that_does_not_fit_into_a_record_key_is_rejected_before_the_append() {
    ongoing().play(&format!("init 5 {} -1 -1 60000 => INVALID_REQUEST -1 -1", "\u{fffd}".repeat(11_000)));
}

#[test]
fn large_transactions_time_out_and_expire_in_several_appends() {
    let mut cluster = Cluster::new(Settings::default());
    for number in 0..40 {
        let id = format!("{number:032000}");
        cluster.play(&format!("init 5 {id} -1 -1 9 => NONE {number} 0\nadd 3 {id} {number} 0 0 => NONE"));
    }
    for wait_ms in [10_000, 10, 10, 700_000_000, 10, 10] {
        let before = cluster.logs[STATE].batches.len();
        cluster.wait(wait_ms);
        let bytes: usize = cluster.logs[STATE].batches[before..].iter().map(|batch| batch.bytes.len()).sum();
        assert!(bytes < 1024 * 1024, "the smallest segment cannot hold {bytes} bytes");
        cluster.settle();
    }
    assert!(cluster.transactions.runtime.state().transactions().is_empty());
}
