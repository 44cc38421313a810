//! The rules of delegation tokens that depend on the time, and the mutation quota.

use controller::{Decision, NewToken, TokenChange};
use metadata::ConfigResource;
use protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use protocol::messages::{CreateTopicsRequest, DelegationTokenRecord};
use protocol::{ErrorCode, Principal};

use crate::support::TestCluster;

/// Returns a cluster with a token of `User:ann` that was created at time 0 and expires at time 100.
fn with_token() -> (TestCluster, DelegationTokenRecord) {
    let mut cluster = TestCluster::new(1, &[("delegation.token.expiry.time.ms", "100")]);
    let owner = Principal::user("ann");
    let token = NewToken { owner, requester: Principal::user("bob"), renewers: Vec::new(), lifetime_max_ms: 150 };
    let record = cluster.run(|context| controller::create_token(context, &token, 0).expect("the token is valid"));
    (cluster, record)
}

#[test]
fn an_expired_token_can_only_be_removed_and_its_requester_is_no_renewer() {
    let (mut cluster, token) = with_token();
    let owner = Principal::user("ann");
    let requester = Principal::user("bob");
    let change =
        TokenChange { token_id: Some(&token.token_id), principal: &owner, is_super_user: false, period_ms: 1_000 };
    cluster.run(|context| {
        let renew = |change, now_ms| controller::renew_token(context, change, now_ms).map(|renewed| renewed.reply);
        assert_eq!([100, 101].map(|now_ms| renew(change, now_ms)), [Ok(150), Err(ErrorCode::DelegationTokenExpired)]);
        assert_eq!(
            renew(TokenChange { principal: &requester, ..change }, 0),
            Err(ErrorCode::DelegationTokenOwnerMismatch)
        );
        assert_eq!(controller::expire_token(context, change, 101), Err(ErrorCode::DelegationTokenExpired));
        controller::expire_token(context, TokenChange { period_ms: -1, ..change }, 101).unwrap()
    });
    assert_eq!(cluster.image().security.tokens().count(), 0);
}

#[test]
fn the_controller_removes_a_token_only_after_its_expiry() {
    let (mut cluster, _) = with_token();
    let removed =
        [100, 101, 102].map(|now_ms| cluster.run(|context| controller::remove_expired_tokens(context.image, now_ms)));
    assert_eq!(removed, [0, 1, 0]);
}

#[test]
fn an_owner_with_5000_tokens_gets_another_only_in_place_of_expired_ones() {
    let (mut cluster, first) = with_token();
    let copy = |number: i32| DelegationTokenRecord { token_id: number.to_string(), ..first.clone() }.into();
    cluster.run(|_| Decision { records: (1..5_000).map(copy).collect(), reply: () });
    let mut create = |name, now_ms| {
        let owner = Principal::user(name);
        let token = NewToken { requester: owner.clone(), owner, renewers: Vec::new(), lifetime_max_ms: -1 };
        cluster.run(|context| {
            Decision::unchanged(controller::create_token(context, &token, now_ms).map(|created| created.records.len()))
        })
    };
    assert_eq!(
        [create("ann", 100), create("bob", 100), create("ann", 101)],
        [Err(ErrorCode::PolicyViolation), Ok(1), Ok(1_001)]
    );
}

#[test]
fn a_topic_above_the_mutation_quota_leaves_neither_partitions_nor_settings() {
    let mut cluster = TestCluster::new(1, &[]);
    let topic = |(name, num_partitions): (&str, i32)| CreatableTopic {
        name: name.to_owned(),
        num_partitions,
        replication_factor: 1,
        configs: vec![CreatableTopicConfig { name: "retention.ms".into(), value: Some("1".into()) }],
        ..Default::default()
    };
    let topics = [("a", 1), ("b", 2), ("invalid name", 4), ("c", 3)].map(topic).into();
    let mut charged = Vec::new();
    cluster.run(|context| {
        let mut decision = controller::create_topics(context, &CreateTopicsRequest { topics, ..Default::default() });
        controller::limit_created_topics(&mut decision, &mut |partitions| {
            charged.push(partitions);
            partitions != 2
        });
        decision
    });
    assert_eq!(charged, [1, 2, 3]);
    let image = cluster.image();
    let state = |name| {
        (
            image.topics.by_name(name).map(|topic| topic.partition_count()),
            image.configs.of(&ConfigResource::topic(name)).count(),
        )
    };
    assert_eq!(["a", "b", "c"].map(state), [(Some(1), 1), (None, 0), (Some(3), 1)]);
}
