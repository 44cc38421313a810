//! Elections before the fetch timeout, after the leader's process has ended.

use super::*;

fn follower(id: i32) -> Node {
    let mut node = Node::formatted(id, &[0, 1, 2]);
    node.follow(1, 5);
    node.fetched(0, FetchedContent::Batches(Vec::new()));
    node
}

fn fail_fetch(node: &mut Node) {
    let (id, ..) = node.sent().pop().expect("the node fetches");
    node.handle(Input::Answered(id, None));
    node.wait(20);
}

#[test]
fn voters_start_elections_one_after_the_other_if_the_leader_refuses_connections() {
    for (id, delay_ms) in [(0, 50), (2, 150)] {
        let mut node = follower(id);
        for _ in 0..2 {
            fail_fetch(&mut node);
        }
        assert!(node.grants(vote(2 - id, 5, end(0, 0), true)));
        node.wait(delay_ms - 21);
        assert!(!node.asks_for_votes());
        node.wait(1);
        assert!(node.asks_for_votes());
    }
}

#[test]
fn a_voter_keeps_a_leader_that_responds_again() {
    let mut node = follower(0);
    for _ in 0..2 {
        fail_fetch(&mut node);
    }
    node.fetched(0, FetchedContent::Batches(Vec::new()));
    fail_fetch(&mut node);
    node.wait(1_000);
    assert!(!node.asks_for_votes() && !node.grants(vote(2, 5, end(0, 0), true)));
}
