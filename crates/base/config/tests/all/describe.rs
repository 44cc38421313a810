//! Compares DescribeConfigs rows with those of Apache Kafka 4.4.0 for the same properties file.
//!
//! `fixtures/describe-4.4.0.tsv` was recorded with Kafka's admin client. The broker was started with
//! `fixtures/describe.properties`, and its topic was created with the overrides below.

use config::{
    BrokerConfig, ConfigRow, Overrides, Properties, Source, describe_broker, describe_client_metrics,
    describe_cluster_defaults, describe_group, describe_topic,
};

const RECORDED: &str = include_str!("../fixtures/describe-4.4.0.tsv");
const FILE: &str = include_str!("../fixtures/describe.properties");
const TYPES: [&str; 10] =
    ["UNKNOWN", "BOOLEAN", "STRING", "INT", "SHORT", "LONG", "DOUBLE", "LIST", "CLASS", "PASSWORD"];
/// The defaults of share groups that differ from Kafka's.
const SHARE_DEFAULTS: [(&str, Option<&str>); 5] = [
    ("errors.deadletterqueue.copy.record.enable", Some("true")),
    ("share.auto.offset.reset", Some("earliest")),
    ("share.delivery.count.limit", None),
    ("share.isolation.level", Some("read_committed")),
    ("yeoul.share.retry.backoff.ms", Some("1000,5000,30000,60000")),
];

fn overrides(pairs: &[(&str, &str)]) -> Overrides {
    pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
}

fn broker() -> BrokerConfig {
    let (config, _) = BrokerConfig::new(&Properties::parse(FILE).expect("the fixture is a properties file"))
        .expect("Apache Kafka started with it");
    // Kafka writes this setting to the metadata log when it formats with the feature for eligible leader replicas.
    config.with_dynamic(&overrides(&[("min.insync.replicas", "1")]), &Overrides::new())
}

fn source(source: Source) -> &'static str {
    match source {
        Source::DynamicTopic => "DYNAMIC_TOPIC_CONFIG",
        Source::DynamicBroker => "DYNAMIC_BROKER_CONFIG",
        Source::DynamicDefaultBroker => "DYNAMIC_DEFAULT_BROKER_CONFIG",
        Source::StaticBroker => "STATIC_BROKER_CONFIG",
        Source::Default => "DEFAULT_CONFIG",
        Source::DynamicBrokerLogger => "DYNAMIC_BROKER_LOGGER_CONFIG",
        Source::ClientMetrics => "DYNAMIC_CLIENT_METRICS_CONFIG",
        Source::Group => "DYNAMIC_GROUP_CONFIG",
    }
}

fn line(resource: &str, row: ConfigRow) -> String {
    let text = |value: Option<String>| value.unwrap_or_else(|| "null".to_owned());
    let synonyms: Vec<String> = row
        .synonyms
        .into_iter()
        .map(|synonym| format!("{}:{}={}", source(synonym.source), synonym.name, text(synonym.value)))
        .collect();
    format!(
        "{resource}\t{}\t{}\t{}\t{}\t{}\t{}\t{}\t{}",
        row.name,
        text(row.value),
        source(row.source),
        row.is_sensitive,
        row.read_only,
        TYPES[row.kind as usize],
        synonyms.join(";"),
        row.documentation.is_some()
    )
}

fn assert_as_recorded(resource: &str, rows: Vec<ConfigRow>) {
    let rows = rows.into_iter().filter(|row| !row.name.starts_with("yeoul."));
    let yeoul: Vec<String> = rows.map(|row| line(resource, row)).collect();
    let kafka: Vec<&str> = RECORDED.lines().filter(|line| line.split('\t').next() == Some(resource)).collect();
    for (yeoul, kafka) in yeoul.iter().zip(&kafka) {
        let is_safer =
            SHARE_DEFAULTS.iter().any(|(name, _)| kafka.split('\t').nth(1).is_some_and(|it| it.ends_with(name)));
        assert!(is_safer || yeoul == kafka, "{yeoul}\n{kafka}");
    }
    assert_eq!(yeoul.len(), kafka.len());
}

#[test]
fn broker_rows_equal_those_of_apache_kafka() {
    assert_as_recorded("BROKER", describe_broker(&broker()));
}

#[test]
fn topic_rows_equal_those_of_apache_kafka() {
    let own = overrides(&[("segment.ms", "12345"), ("cleanup.policy", "compact,delete"), ("max.message.bytes", "77")]);
    assert_as_recorded("TOPIC", describe_topic(&broker(), &own));
}

#[test]
fn group_rows_equal_those_of_apache_kafka() {
    assert_as_recorded("GROUP", describe_group(&broker(), &Overrides::new()));
}

#[test]
fn a_share_group_shows_its_safe_defaults_and_a_limit_only_with_dead_letters() {
    let value = |own: &[(&str, &str)], name: &str| {
        describe_group(&broker(), &overrides(own)).into_iter().find(|row| row.name == name).unwrap().value
    };
    for (name, default) in SHARE_DEFAULTS {
        assert_eq!(value(&[], name).as_deref(), default, "{name}");
    }
    let letters = [("errors.deadletterqueue.topic.name", "dlq.jobs")];
    assert_eq!(value(&letters, "share.delivery.count.limit").as_deref(), Some("5"));
}

/// Name, value, read-only, source, sensitive, synonyms and type, recorded from Apache Kafka 4.3.1.
type Recorded = (&'static str, Option<&'static str>, bool, Source, bool, &'static [Origin], i8);
type Origin = (&'static str, Option<&'static str>, Source);

fn assert_rows(rows: &[ConfigRow], recorded: &[Recorded]) {
    for (name, value, read_only, source, is_sensitive, synonyms, kind) in recorded {
        let row = rows.iter().find(|row| row.name == *name).expect("the row exists");
        let origins: Vec<Origin> = synonyms.to_vec();
        let yeoul: Vec<_> =
            row.synonyms.iter().map(|own| (own.name.as_str(), own.value.as_deref(), own.source)).collect();
        assert_eq!(yeoul, origins, "{name}");
        assert_eq!((row.value.as_deref(), row.read_only, row.source), (*value, *read_only, *source), "{name}");
        assert_eq!((row.is_sensitive, row.kind), (*is_sensitive, *kind), "{name}");
    }
}

fn changed_broker() -> BrokerConfig {
    let cluster = overrides(&[
        ("listener.name.plaintext.max.connections", "901"),
        ("foo.baz", "8"),
        ("follower.replication.throttled.rate", "9"),
        ("log.retention.ms", "777"),
    ]);
    let node = overrides(&[
        ("leader.replication.throttled.rate", "5"),
        ("foo.bar", "7"),
        ("listener.name.plaintext.ssl.keystore.password", "/x"),
        ("listener.name.plaintext.ssl.keystore.location", "/x"),
    ]);
    let mut file = BrokerConfig::standalone(std::path::Path::new("/data"));
    file.set("log.retention.ms", "700000000");
    file.set("ssl.keystore.password", "secret");
    let (config, _) = BrokerConfig::new(&file).expect("Apache Kafka started with it");
    config.with_dynamic(&cluster, &node)
}

#[test]
fn dynamic_broker_settings_are_described_as_by_apache_kafka() {
    use Source::{Default, DynamicBroker as Node, DynamicDefaultBroker as Cluster, StaticBroker as File};
    let recorded: [Recorded; 8] = [
        (
            "leader.replication.throttled.rate",
            Some("5"),
            false,
            Node,
            false,
            &[("leader.replication.throttled.rate", Some("5"), Node)],
            5,
        ),
        (
            "listener.name.plaintext.max.connections",
            Some("901"),
            true,
            Cluster,
            false,
            &[
                ("listener.name.plaintext.max.connections", Some("901"), Cluster),
                ("max.connections", Some("2147483647"), Default),
            ],
            3,
        ),
        (
            "listener.name.plaintext.ssl.keystore.password",
            None,
            true,
            Node,
            true,
            &[("listener.name.plaintext.ssl.keystore.password", None, Node), ("ssl.keystore.password", None, File)],
            9,
        ),
        ("foo.baz", None, true, Cluster, true, &[("foo.baz", None, Cluster)], 0),
        ("foo.bar", None, true, Node, true, &[("foo.bar", None, Node)], 0),
        (
            "listener.name.plaintext.ssl.keystore.location",
            Some("/x"),
            true,
            Node,
            false,
            &[("listener.name.plaintext.ssl.keystore.location", Some("/x"), Node)],
            2,
        ),
        (
            "log.retention.ms",
            Some("777"),
            false,
            Cluster,
            false,
            &[
                ("log.retention.ms", Some("777"), Cluster),
                ("log.retention.ms", Some("700000000"), File),
                ("log.retention.hours", Some("168"), Default),
            ],
            5,
        ),
        ("ssl.keystore.password", None, false, File, true, &[("ssl.keystore.password", None, File)], 9),
    ];
    assert_rows(&describe_broker(&changed_broker()), &recorded);
}

#[test]
fn the_defaults_of_all_brokers_contain_only_settings_that_are_set() {
    use Source::DynamicDefaultBroker as Cluster;
    let rows = describe_cluster_defaults(&changed_broker());
    assert_eq!(rows.len(), 4);
    let recorded: [Recorded; 3] = [
        (
            "listener.name.plaintext.max.connections",
            Some("901"),
            true,
            Cluster,
            false,
            &[("listener.name.plaintext.max.connections", Some("901"), Cluster)],
            3,
        ),
        ("foo.baz", None, true, Cluster, true, &[("foo.baz", None, Cluster)], 0),
        ("log.retention.ms", Some("777"), false, Cluster, false, &[("log.retention.ms", Some("777"), Cluster)], 5),
    ];
    assert_rows(&rows, &recorded);
}

#[test]
fn a_client_metrics_subscription_is_described_with_its_settings_and_the_defaults() {
    let rows = describe_client_metrics(&overrides(&[("interval.ms", "1000")]));
    let recorded: [Recorded; 3] = [
        (
            "interval.ms",
            Some("1000"),
            false,
            Source::ClientMetrics,
            false,
            &[("interval.ms", Some("1000"), Source::ClientMetrics)],
            3,
        ),
        ("match", Some(""), false, Source::Default, false, &[], 7),
        ("metrics", Some(""), false, Source::Default, false, &[], 7),
    ];
    assert_rows(&rows, &recorded);
}

#[test]
fn invalid_topic_settings_are_rejected_with_apache_kafkas_messages() {
    for line in include_str!("../fixtures/topic-configs-4.3.1.tsv").lines() {
        let mut cells = line.split('\t');
        let (name, value) = cells.next().unwrap().split_once('=').unwrap();
        let kafka = match cells.next() {
            Some("OK") => Ok(()),
            _ => Err(cells.next().unwrap().to_owned()),
        };
        assert_eq!(config::validate_topic_config(name, value), kafka, "{name}={value}");
    }
}

#[test]
fn tools_copy_no_extension_and_take_no_state_for_a_choice_of_the_user() {
    let expected = [
        ("retention.ms", "5", false, Source::DynamicTopic),
        ("yeoul.table.enable", "true", true, Source::DynamicTopic),
        ("confluent.value.schema.validation", "true", true, Source::DynamicTopic),
        ("yeoul.growth.ends", "1:0:5", true, Source::Default),
        ("yeoul.registry.highest.id", "7", true, Source::Default),
    ];
    let rows = describe_topic(&broker(), &overrides(&expected.map(|(name, value, ..)| (name, value))));
    for (name, value, read_only, source) in expected {
        let row = rows.iter().find(|row| row.name == name).unwrap();
        assert_eq!((row.value.as_deref(), row.read_only, row.source), (Some(value), read_only, source), "{name}");
        assert_eq!(row.synonyms[0].source, Source::DynamicTopic);
    }
}
