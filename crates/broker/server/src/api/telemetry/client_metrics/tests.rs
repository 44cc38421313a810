//! The expected results are those of Apache Kafka 4.3.1 for the same requests in the same order.

use bytes::Bytes;
use metadata::{Image, Loader};
use protocol::compression::compress;
use protocol::messages::ConfigRecord;

use super::*;

const BYTES_MAX: usize = 1 << 20;
const INTERVAL_MS: i64 = 1_000;

/// Creates metadata with subscriptions, each with a name and settings.
fn metadata(offset: i64, subscriptions: &[(&str, &[(&str, &str)])]) -> CommittedImage {
    let mut loader = Loader::new(Image::default());
    for (resource_name, settings) in subscriptions {
        for (name, value) in *settings {
            let record = ConfigRecord {
                resource_type: 16,
                resource_name: (*resource_name).to_owned(),
                name: (*name).to_owned(),
                value: Some((*value).to_owned()),
            };
            loader.apply(&record.into()).expect("a setting can always be applied");
        }
    }
    CommittedImage { image: loader.image().clone(), offset, epoch: 1 }
}

fn every_second() -> CommittedImage {
    metadata(1, &[("all", &[("interval.ms", "1000"), ("metrics", "a.,b.")])])
}

fn client(instance_id: u8) -> Client<'static> {
    Client {
        instance_id: Uuid([instance_id; 16]),
        client_id: "app",
        software_name: "librdkafka",
        software_version: "2.6",
        address: "127.0.0.1:40000".parse().expect("it is an address"),
        connection_id: u64::from(instance_id),
    }
}

fn pushed(subscription_id: i32) -> PushTelemetryRequest {
    PushTelemetryRequest { subscription_id, ..Default::default() }
}

#[test]
fn a_client_gets_its_subscription_and_can_push_once_per_interval() {
    let metrics = ClientMetrics::default();
    let committed = every_second();
    let subscribed = metrics.get(&committed, &client(7), 0).expect("it is the first request");
    assert_eq!((subscribed.push_interval_ms, subscribed.metrics), (1_000, vec!["a.".to_owned(), "b.".to_owned()]));
    let throttled = Err(ErrorCode::ThrottlingQuotaExceeded);
    assert_eq!(metrics.get(&committed, &client(7), INTERVAL_MS - 1), throttled);
    assert!(metrics.get(&committed, &client(7), INTERVAL_MS).is_ok());
    let id = subscribed.subscription_id;
    let push = |uptime_ms| metrics.push(&committed, &client(7), &pushed(id), BYTES_MAX, uptime_ms);
    assert_eq!(push(INTERVAL_MS + 1), Ok(()));
    assert_eq!(push(INTERVAL_MS * 2), Err(ErrorCode::ThrottlingQuotaExceeded));
    assert_eq!(push(INTERVAL_MS * 2 + 1), Ok(()));
}

#[test]
fn pushes_that_apache_kafka_rejects_are_rejected() {
    let metrics = ClientMetrics::default();
    let committed = every_second();
    let bomb = compress(Compression::Gzip, &vec![0; 2 * BYTES_MAX]).expect("gzip accepts any input");
    let small = compress(Compression::Gzip, b"hello").expect("gzip accepts any input");
    let cases: [(i8, Vec<u8>, Result<(), ErrorCode>); 9] = [
        (0, b"xx".to_vec(), Ok(())),
        (0, vec![0; BYTES_MAX + 1], Err(ErrorCode::TelemetryTooLarge)),
        (1, small, Ok(())),
        (1, bomb, Err(ErrorCode::InvalidRecord)),
        (2, b"xxxx".to_vec(), Err(ErrorCode::InvalidRecord)),
        (3, b"xxxx".to_vec(), Err(ErrorCode::InvalidRecord)),
        (4, b"xxxx".to_vec(), Err(ErrorCode::InvalidRecord)),
        (4, Vec::new(), Ok(())),
        (9, Vec::new(), Err(ErrorCode::UnsupportedCompressionType)),
    ];
    for (number, (compression_type, bytes, expected)) in (10..).zip(cases) {
        let subscribed = metrics.get(&committed, &client(number), 0).expect("it is the first request");
        let request = PushTelemetryRequest {
            compression_type,
            metrics: Bytes::from(bytes),
            ..pushed(subscribed.subscription_id)
        };
        let outcome = metrics.push(&committed, &client(number), &request, BYTES_MAX, 1);
        assert_eq!(outcome, expected, "codec {compression_type}, client {number}");
    }
    for reserved in [Uuid::ZERO, Uuid::METADATA_TOPIC_ID] {
        let unnamed = Client { instance_id: reserved, ..client(0) };
        let outcome = metrics.push(&committed, &unnamed, &pushed(0), BYTES_MAX, 0);
        assert_eq!(outcome, Err(ErrorCode::InvalidRequest));
    }
}

#[test]
fn a_push_to_an_old_subscription_allows_an_immediate_request_for_the_new_one() {
    let metrics = ClientMetrics::default();
    let committed = every_second();
    let subscribed = metrics.get(&committed, &client(7), 0).expect("it is the first request");
    let push = |id, uptime_ms| metrics.push(&committed, &client(7), &pushed(id), BYTES_MAX, uptime_ms);
    assert_eq!(push(subscribed.subscription_id ^ 1, 1), Err(ErrorCode::UnknownSubscriptionId));
    assert_eq!(metrics.get(&committed, &client(7), 2), Ok(subscribed.clone()));
    assert_eq!(push(subscribed.subscription_id, 3), Err(ErrorCode::ThrottlingQuotaExceeded));
    assert_eq!(metrics.get(&committed, &client(7), 4), Err(ErrorCode::ThrottlingQuotaExceeded));
}

#[test]
fn a_changed_subscription_is_available_at_once_and_invalidates_the_old_one() {
    let metrics = ClientMetrics::default();
    let before = metrics.get(&every_second(), &client(7), 0).expect("it is the first request");
    let changed = metadata(2, &[("all", &[("metrics", "*"), ("interval.ms", "1000")])]);
    let outcome = metrics.push(&changed, &client(7), &pushed(before.subscription_id), BYTES_MAX, 1);
    assert_eq!(outcome, Err(ErrorCode::UnknownSubscriptionId));
    let after = metrics.get(&changed, &client(7), 2).expect("the subscriptions are new");
    assert_eq!(after.metrics, ["*"]);
    assert_ne!(after.subscription_id, before.subscription_id);
}

#[test]
fn only_matching_subscriptions_apply_to_a_client() {
    let subscriptions: &[(&str, &[(&str, &str)])] = &[
        ("java", &[("match", "client_software_name=apache-kafka-java"), ("metrics", "j.")]),
        ("app", &[("match", "client_id=a.*,client_source_address=127.*"), ("metrics", "a.")]),
        ("seldom", &[("interval.ms", "3600000"), ("metrics", "s.,a.")]),
    ];
    let subscribed = ClientMetrics::default().get(&metadata(1, subscriptions), &client(7), 0);
    let subscribed = subscribed.expect("it is the first request");
    assert_eq!(subscribed.metrics, ["a.", "s."]);
    assert_eq!(subscribed.push_interval_ms, 300_000);
}

#[test]
fn a_terminating_client_can_push_only_once_more() {
    let metrics = ClientMetrics::default();
    let committed = every_second();
    let subscribed = metrics.get(&committed, &client(7), 0).expect("it is the first request");
    let push = |terminating| {
        let request = PushTelemetryRequest { terminating, ..pushed(subscribed.subscription_id) };
        metrics.push(&committed, &client(7), &request, BYTES_MAX, 1)
    };
    assert_eq!(push(true), Ok(()));
    assert_eq!(push(false), Err(ErrorCode::InvalidRequest));
}

#[test]
fn a_client_is_removed_with_its_connection_or_after_long_inactivity() {
    let metrics = ClientMetrics::default();
    let committed = every_second();
    assert!(metrics.get(&committed, &client(7), 0).is_ok());
    metrics.forget_connection(7);
    assert!(metrics.get(&committed, &client(7), 1).is_ok());
    let known = || metrics.state.lock().instances.len();
    assert_eq!(known(), 1);
    assert!(metrics.get(&committed, &client(7), 1 + 60_001).is_ok());
    assert_eq!(known(), 1);
}

#[test]
fn the_limit_for_remembered_clients_is_that_of_apache_kafka() {
    let metrics = ClientMetrics::default();
    let committed = every_second();
    for number in 0_u128..17_000 {
        let one = Client {
            instance_id: Uuid((number + 2).to_be_bytes()),
            connection_id: u64::try_from(number).expect("the number is small"),
            ..client(0)
        };
        assert!(metrics.get(&committed, &one, 0).is_ok());
    }
    let state = metrics.state.lock();
    assert_eq!((state.instances.len(), state.instances.connections()), (16_384, 16_384));
}
