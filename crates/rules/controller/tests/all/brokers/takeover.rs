//! While the mark of a takeover is set, each `min.insync.replicas` counts as 1.

use controller::*;
use metadata::TAKEOVER_VERSION;
use protocol::messages::update_features_request::FeatureUpdateKey;
use protocol::messages::*;

use crate::brokers::scenarios::{fenced_at, start};
use crate::brokers::shell::Shell;

fn taken_over() -> Shell {
    let mut shell = Shell::new(&[("min.insync.replicas", "2")]);
    for id in 1..=2 {
        start(&mut shell, id, false);
    }
    let mark = FeatureLevelRecord { name: TAKEOVER_VERSION.to_owned(), feature_level: 1 };
    shell.run(|_, _, _| Decision { records: vec![mark.into()], reply: () });
    shell
}

fn ends(shell: &mut Shell, is_only_voter: bool) -> bool {
    shell.run(|_, context, _| end_takeover(context.image, is_only_voter))
}

#[test]
fn an_absent_replica_of_a_new_topic_is_not_eligible() {
    let mut shell = taken_over();
    shell.active.broker_died(2);
    assert_eq!(shell.tick(), Some(2));
    shell.create(&[&[1, 2]]);
    assert!(!shell.partition(0).has_committed_records(2));
}

#[test]
fn a_takeover_ends_when_the_other_machine_votes_and_is_in_sync() {
    let mut shell = taken_over();
    shell.create(&[&[1, 2]]);
    shell.alter(&shell.proposal(0, &[1]));
    assert!(!shell.partition(0).has_committed_records(2) && !ends(&mut shell, false));
    shell.alter(&shell.proposal(0, &[1, 2]));
    assert_eq!([true, false, false].map(|is_only_voter| ends(&mut shell, is_only_voter)), [false, true, false]);
    shell.alter(&shell.proposal(0, &[1]));
    assert_eq!(shell.partition(0).elr, [2]);
}

#[test]
fn neither_an_offline_partition_nor_an_unregistered_broker_delays_the_end() {
    let mut shell = taken_over();
    shell.create(&[&[1, 2]]);
    fenced_at(&mut shell, 60_000);
    shell.run(|_, context, _| unregister_broker(context, &UnregisterBrokerRequest { broker_id: 2 }));
    assert!(ends(&mut shell, true));
}

#[test]
fn an_operator_cannot_remove_the_mark() {
    let mut shell = taken_over();
    let update = FeatureUpdateKey { feature: TAKEOVER_VERSION.to_owned(), upgrade_type: 2, ..Default::default() };
    let request = UpdateFeaturesRequest { feature_updates: vec![update], ..Default::default() };
    shell.run(|_, context, _| update_features(context, &request, 2, 1));
    assert!(shell.image().features.is_taken_over());
}
