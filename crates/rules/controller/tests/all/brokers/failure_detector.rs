//! The nodes exchange pings and probes, round by round.

use std::collections::BTreeMap;

use config::BrokerConfig;
use controller::{FailureDetector, controller_registration, ping_feature, uses_pings};
use protocol::messages::ControllerRegistrationRequest;
use protocol::messages::broker_registration_request::Feature;

use crate::brokers::scenarios::{cluster, start};
use crate::brokers::shell::{Shell, registration};

struct Nodes {
    shell: Shell,
    detectors: BTreeMap<i32, FailureDetector>,
    controller: i32,
}

impl Nodes {
    /// Node 1 is the controller.
    fn new(brokers: i32, replicas: &[i32]) -> Nodes {
        let mut shell = cluster(&[replicas], &[]);
        for id in 4..=brokers {
            start(&mut shell, id, false);
        }
        let mut nodes =
            Nodes { shell, detectors: (1..=brokers).map(|id| (id, FailureDetector::new(id))).collect(), controller: 1 };
        nodes.elect(1);
        nodes
    }

    fn elect(&mut self, id: i32) {
        self.controller = id;
        for detector in self.detectors.values_mut() {
            detector.follow(self.shell.image(), id);
        }
    }

    fn node(&mut self, id: i32) -> &mut FailureDetector {
        self.detectors.get_mut(&id).expect("the node exists")
    }

    /// Returns the silent brokers after the last round. `is_cut` receives the lower id of a link first.
    fn run(&mut self, rounds: usize, is_cut: impl Fn([i32; 2]) -> bool) -> Vec<i32> {
        let controller = self.controller;
        let works = |a: i32, b: i32| a != b && !is_cut([a.min(b), a.max(b)]);
        for _ in 0..rounds {
            for detector in self.detectors.values_mut() {
                detector.next_round(self.shell.image());
            }
            for id in 1..=self.detectors.len() as i32 {
                if works(id, controller) {
                    let missed = self.node(id).missed();
                    let suspects = self.node(controller).received(id, &missed).expect("the node leads");
                    self.node(id).heard(controller);
                    self.node(id).probe(&suspects);
                }
                let node = self.node(id);
                for other in node.probed().into_iter().filter(|other| works(id, *other)) {
                    node.reached(other);
                }
            }
        }
        self.detectors[&controller].silent_brokers(self.shell.image())
    }
}

fn without(id: i32) -> impl Fn([i32; 2]) -> bool {
    move |link| link.contains(&id)
}

fn config(setting: Option<&str>) -> BrokerConfig {
    let mut properties = BrokerConfig::standalone("/data".as_ref());
    if let Some(name) = setting {
        properties.set(name, "9000");
    }
    BrokerConfig::new(&properties).expect("the settings are valid").0
}

#[test]
fn a_leader_or_follower_is_silent_after_eight_rounds_until_its_next_heartbeat() {
    for replicas in [&[2, 1, 3][..], &[3, 2], &[2, 1]] {
        let mut nodes = Nodes::new(3, replicas);
        assert!(nodes.run(7, without(2)).is_empty());
        assert_eq!(nodes.run(1, without(2)), [2]);
        nodes.node(1).heard(2);
        assert!(nodes.run(0, without(2)).is_empty());
    }
}

#[test]
fn short_pauses_do_not_add_up() {
    let mut nodes = Nodes::new(3, &[2, 1, 3]);
    for _ in 0..5 {
        assert!(nodes.run(6, without(2)).is_empty());
        nodes.run(1, |_| false);
    }
}

#[test]
fn one_cut_link_is_no_silence_even_if_the_controller_is_the_only_follower() {
    for replicas in [&[2, 1, 3][..], &[2, 1], &[2, 3]] {
        for cut in [[1, 2], [1, 3], [2, 3]] {
            assert!(Nodes::new(3, replicas).run(30, |link| link == cut).is_empty(), "{replicas:?} {cut:?}");
        }
    }
}

#[test]
fn a_broker_without_peers_keeps_its_session() {
    assert!(Nodes::new(3, &[2]).run(30, without(2)).is_empty());
}

#[test]
fn an_isolated_controller_finds_no_silent_broker() {
    assert!(Nodes::new(3, &[1, 2, 3]).run(30, without(1)).is_empty());
}

#[test]
fn only_peers_probe_and_only_while_there_are_few_suspects() {
    let mut nodes = Nodes::new(9, &[2, 3]);
    assert_eq!(nodes.run(8, without(2)), [2]);
    assert_eq!((nodes.node(3).probed(), nodes.node(4).probed()), (vec![2], vec![]));
    nodes.run(3, |link| link.contains(&2) || link[1] > 6);
    assert!(nodes.node(3).probed().is_empty());
}

#[test]
fn the_successor_of_a_silent_controller_needs_one_round() {
    let mut nodes = Nodes::new(3, &[1, 2, 3]);
    nodes.run(6, without(1));
    assert_eq!(nodes.node(2).silent_controller(&config(None)), None);
    nodes.run(1, without(1));
    assert_eq!(nodes.node(2).silent_controller(&config(None)), Some(1));
    assert_eq!(nodes.node(2).silent_controller(&config(Some("controller.quorum.fetch.timeout.ms"))), None);
    nodes.elect(2);
    assert_eq!(nodes.run(1, without(1)), [1]);
}

/// Returns whether the cluster uses pings afterwards.
fn register_broker(shell: &mut Shell, id: i32, setting: Option<&'static str>) -> bool {
    let mut request = registration(id, shell.next_offset as u64, -1);
    request.features.extend(ping_feature(&config(setting)).map(|(name, min, max)| Feature {
        name: name.into(),
        min_supported_version: min,
        max_supported_version: max,
    }));
    assert_eq!(shell.register(&request).error_code, 0);
    uses_pings(shell.image())
}

#[test]
fn two_brokers_use_pings_only_beside_a_third_node() {
    let mut shell = Shell::new(&[]);
    assert_eq!([1, 2].map(|id| register_broker(&mut shell, id, None)), [false, false]);
    for (controller_id, expected) in [(1, false), (2, false), (9, true)] {
        let features = controller::controller_features(&config(None));
        let request = ControllerRegistrationRequest { controller_id, features, ..Default::default() };
        shell.run(|_, context, _| controller_registration(context.image, &request));
        assert_eq!(uses_pings(shell.image()), expected, "with controller {controller_id}");
    }
}

#[test]
fn one_node_with_its_own_session_timeout_or_of_another_program_ends_the_pings() {
    let mut shell = Shell::new(&[]);
    let steps = [(1, None), (2, None), (3, None), (3, Some("broker.session.timeout.ms")), (3, None)];
    assert_eq!(steps.map(|(id, setting)| register_broker(&mut shell, id, setting)), [false, false, true, false, true]);
    let other = ControllerRegistrationRequest { controller_id: 9, ..Default::default() };
    shell.run(|_, context, _| controller_registration(context.image, &other));
    assert!(!uses_pings(shell.image()));
}
