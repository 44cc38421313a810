//! The broker's side, against the real controller.

use controller::{BrokerState, Lifecycle, LifecycleRequest};
use protocol::ErrorCode;
use protocol::messages::FeatureLevelRecord;

use crate::brokers::shell::{Shell, directory, registration};

/// Sends the request that is due, and delivers its response. Returns whether a request was due.
pub fn exchange(shell: &mut Shell, broker: &mut Lifecycle, metadata_lag: i64) -> bool {
    match broker.next_request(shell.next_offset - 1 - metadata_lag, shell.uptime_ms) {
        Some(LifecycleRequest::Registration(request)) => {
            broker.registration_answered(&shell.register(&request), shell.uptime_ms)
        }
        Some(LifecycleRequest::Heartbeat(request)) => {
            broker.heartbeat_answered(&shell.heartbeat(&request), shell.uptime_ms)
        }
        None => return false,
    }
    true
}

fn settle(shell: &mut Shell, broker: &mut Lifecycle) -> BrokerState {
    while exchange(shell, broker, 0) {}
    broker.state()
}

pub fn running(shell: &mut Shell, id: i32) -> Lifecycle {
    let mut broker = Lifecycle::new(&shell.cluster.config, registration(id, 0, -1), shell.uptime_ms);
    assert_eq!(settle(shell, &mut broker), BrokerState::Recovery);
    assert!(!shell.image().cluster.is_active(id));
    broker.recovered();
    assert_eq!(settle(shell, &mut broker), BrokerState::Running);
    broker
}

#[test]
fn a_broker_starts_without_a_pause_and_stops_when_the_other_broker_knows_the_new_leader() {
    let mut shell = Shell::new(&[]);
    let [mut leader, mut follower] = [1, 2].map(|id| running(&mut shell, id));
    shell.create(&[&[1, 2]]);
    assert_eq!(leader.next_request_ms(), Some(2000));
    leader.shut_down();
    assert_eq!(settle(&mut shell, &mut leader), BrokerState::PendingControlledShutdown);
    follower.brokers_changed();
    settle(&mut shell, &mut follower);
    shell.uptime_ms = 100;
    assert_eq!(settle(&mut shell, &mut leader), BrokerState::ShuttingDown);
    assert_eq!((leader.next_request_ms(), shell.partition(0).leader), (None, 2));
}

#[test]
fn a_broker_stops_at_once_before_its_recovery_or_without_controlled_shutdown() {
    let mut shell = Shell::new(&[("controlled.shutdown.enable", "false")]);
    let starting = Lifecycle::new(&Shell::new(&[]).cluster.config, registration(2, 0, -1), 0);
    for mut broker in [running(&mut shell, 1), starting] {
        broker.shut_down();
        assert_eq!(broker.state(), BrokerState::ShuttingDown);
    }
}

#[test]
fn a_broker_reconnects_at_once_and_pauses_after_further_failures() {
    let mut broker = running(&mut Shell::new(&[]), 1);
    broker.disconnected(50);
    assert!(broker.next_request(0, 50).is_some());
    broker.disconnected(51);
    assert_eq!(broker.next_request_ms(), Some(151));
}

#[test]
fn changed_directories_are_reported_directly_after_the_request_in_flight() {
    let mut shell = Shell::new(&[]);
    let mut broker = running(&mut shell, 1);
    broker.cordon(vec![directory(1, 1)]);
    let Some(LifecycleRequest::Heartbeat(request)) = broker.next_request(99, 0) else { panic!("no heartbeat is due") };
    broker.directory_failed(directory(1, 0));
    assert_eq!(broker.next_request(99, 5000), None);
    broker.heartbeat_answered(&shell.heartbeat(&request), 0);
    settle(&mut shell, &mut broker);
    assert!(!shell.image().cluster.accepts_replicas(1));
}

#[test]
fn a_duplicate_broker_fails_after_the_registration_timeout() {
    let mut shell = Shell::new(&[("initial.broker.registration.timeout.ms", "5000")]);
    running(&mut shell, 1);
    let mut duplicate = Lifecycle::new(&shell.cluster.config, registration(1, 7, -1), 0);
    assert_eq!(settle(&mut shell, &mut duplicate), BrokerState::Starting);
    shell.uptime_ms = 5000;
    assert_eq!(settle(&mut shell, &mut duplicate), BrokerState::Failed(ErrorCode::DuplicateBrokerRegistration));
}

#[test]
fn a_broker_registers_its_directories_after_an_upgrade_and_keeps_its_epoch() {
    let level = |feature_level| FeatureLevelRecord { name: "metadata.version".to_owned(), feature_level }.into();
    let mut shell = Shell::new(&[]);
    shell.cluster.apply(&[level(16)]);
    let mut broker = running(&mut shell, 1);
    let epoch = broker.broker_epoch();
    for (version, has_directories) in [(16, false), (17, true)] {
        shell.cluster.apply(&[level(version)]);
        shell.uptime_ms += 2000;
        broker.read_registration(shell.image());
        assert!(exchange(&mut shell, &mut broker, 0));
        assert_eq!(!shell.image().cluster.broker(1).unwrap().log_dirs.is_empty(), has_directories);
    }
    broker.read_registration(shell.image());
    assert_eq!((settle(&mut shell, &mut broker), broker.broker_epoch()), (BrokerState::Running, epoch));
    assert!(shell.image().cluster.is_active(1));
}
