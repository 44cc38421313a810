//! Messages that no correct node sends.

use super::*;

#[test]
fn invented_observers_do_not_exhaust_the_leaders_memory() {
    let mut node = Node::formatted(0, &[0, 1, 2]);
    node.win_election();
    node.take();
    for id in 1..=5_000 {
        let replica = voter(id).key;
        node.request(Request::Fetch(FetchRequest {
            epoch: 1,
            replica,
            end: end(1, 3),
            high_watermark: 3,
            max_wait_ms: u64::MAX,
        }));
    }
    let answered = node.take().iter().filter(|effect| matches!(effect, Effect::Respond(..))).count();
    assert_eq!((node.machine.replicas().count(), 5_000 - answered), (4_096, 4_096));
    assert!(node.machine.replicas().any(|(key, _)| key.id == 1), "the leader keeps its voters");
}
