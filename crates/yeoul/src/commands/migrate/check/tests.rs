//! The rules, on clusters that consist of facts. `tests/replication/migration/hindrances.py` runs the command against
//! real nodes.

use std::path::Path;

use client::ClientError;
use config::{BrokerConfig, Overrides, Properties, Scope, Source};
use protocol::compression::Compression;
use protocol::messages::describe_configs_response::{DescribeConfigsResourceResult, DescribeConfigsSynonym};
use protocol::messages::describe_log_dirs_response::DescribeLogDirsResult;
use protocol::messages::describe_quorum_response::{PartitionData, ReplicaState};
use protocol::messages::metadata_response::{MetadataResponsePartition, MetadataResponseTopic};
use protocol::records::BatchBuilder;
use protocol::{ErrorCode, TopicPartition};

use super::described::NodeSettings;
use super::facts::{Acls, Gap, Node, Part, Resource, Sample};
use super::findings::{Area, Severity};
use super::*;

const SASL: &str = "listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT\n";
const TLS: &str =
    "listener.security.protocol.map=PLAINTEXT:SSL,CONTROLLER:PLAINTEXT\nssl.keystore.location=/absent.pem\n";
const OAUTH: &str = "sasl.enabled.mechanisms=OAUTHBEARER\n";

fn properties(lines: &str) -> Properties {
    let mut all = BrokerConfig::standalone(Path::new("/data"));
    for (key, value) in Properties::parse(lines).expect("the lines are valid").iter() {
        all.set(key, value);
    }
    all
}

/// The value `?` stands for a hidden value.
fn rows(settings: &Properties, source: Source) -> Vec<DescribeConfigsResourceResult> {
    let row = |(name, value): (&str, &str)| {
        let value = (value != "?").then(|| value.to_owned());
        let synonyms =
            vec![DescribeConfigsSynonym { name: name.to_owned(), value: value.clone(), source: source.code() }];
        DescribeConfigsResourceResult {
            name: name.to_owned(),
            is_sensitive: value.is_none(),
            synonyms,
            ..Default::default()
        }
    };
    settings.iter().map(row).collect()
}

/// A node of Apache Kafka 4.4 with these static and dynamic settings.
fn cluster(file: &str, dynamic: &str) -> Facts {
    let dynamic = Properties::parse(dynamic).expect("the lines are valid");
    let rows = [rows(&properties(file), Source::StaticBroker), rows(&dynamic, Source::DynamicBroker)].concat();
    let node = Node {
        is_broker: true,
        metadata_version_max: Some(33),
        settings: Some(NodeSettings::of(&rows)),
        ..Node::default()
    };
    Facts { features: [("metadata.version".to_owned(), 33)].into(), nodes: [(1, node)].into(), ..Facts::default() }
}

fn node(facts: &mut Facts) -> &mut Node {
    facts.nodes.entry(1).or_default()
}

fn resource(scope: Scope, key: &str, value: &str) -> Resource {
    let overrides = Overrides::from([(key.to_owned(), value.to_owned())]);
    Resource { scope, name: "a".to_owned(), overrides, min_insync_replicas: Some(2), max_message_bytes: None }
}

fn topic(leader_id: i32, replicas: &[i32], isr: &[i32]) -> MetadataResponseTopic {
    let partition = MetadataResponsePartition {
        leader_id,
        replica_nodes: replicas.to_vec(),
        isr_nodes: isr.to_vec(),
        ..Default::default()
    };
    MetadataResponseTopic { name: Some("a".to_owned()), partitions: vec![partition], ..Default::default() }
}

/// Asserts that each finding of a severity contains the next of these texts in its problem or its remedy.
#[track_caller]
fn assert_finds(facts: &Facts, target: Program, severity: Severity, expected: &[&str]) {
    let findings = judge(facts, target);
    let found = findings.iter().filter(|(problem, _)| problem.severity == severity);
    let found: Vec<String> = found.map(|(problem, finding)| format!("{} {}", problem.text, finding.remedy)).collect();
    let matches = found.len() == expected.len() && found.iter().zip(expected).all(|(text, part)| text.contains(part));
    assert!(matches, "expected {expected:?}, found {found:#?}");
}

#[track_caller]
fn assert_blocks(facts: &Facts, expected: &[&str]) {
    assert_finds(facts, Program::Yeoul, Severity::Blocker, expected);
}

#[test]
fn ignored_tuning_and_unknown_settings_are_two_notes() {
    let facts = cluster("num.io.threads=16\nnum.network.threads=9\nvendor.license=?\nsuper.users=?", "");
    assert_finds(
        &facts,
        Program::Yeoul,
        Severity::Note,
        &["know vendor.license none", "num.io.threads, num.network.threads"],
    );
    assert_eq!(
        report::text(&facts, &judge(&facts, Program::Yeoul), Program::Yeoul).lines().last(),
        Some("The cluster can move to Yeoul.")
    );
}

#[test]
fn a_denial_for_a_group_warns_of_each_oauth_listener_that_has_not_opted_out() {
    let authorizer = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n";
    let warns = |has_group_denials, line: &str| {
        let facts = Facts { has_group_denials, ..cluster(&format!("{SASL}{OAUTH}{authorizer}{line}"), "") };
        judge(&facts, Program::Yeoul).iter().any(|(problem, _)| problem.text.contains("PLAINTEXT would refuse OAuth"))
    };

    assert!(warns(true, ""));
    assert!(!warns(false, ""));
    assert!(!warns(true, "yeoul.sasl.oauthbearer.allow.unverified.groups=?"));
}

#[test]
fn zookeeper_old_releases_and_unsupported_levels_block() {
    assert_blocks(&Facts::default(), &["ZooKeeper"]);
    let mut facts = cluster("zookeeper.metadata.migration.enable=true", "");
    node(&mut facts).metadata_version_max = Some(21);
    facts.features.extend(
        [("metadata.version", 34), ("group.version", 2), ("vendor", 1)].map(|(name, level)| (name.to_owned(), level)),
    );
    assert_blocks(&facts, &["vendor=0", "Apache Kafka 3.9", "group.version=1", "levels 7 to 33", "not finished"]);
}

#[test]
fn an_invalid_setting_does_not_hide_the_problems_of_the_listeners() {
    let lines = "group.consumer.assignors=a.B\ncreate.topic.policy.class.name=a.C\nsasl.enabled.mechanisms=GSSAPI,PLAIN\n\
                 listener.name.plaintext.plain.sasl.server.callback.handler.class=a.D";
    assert_blocks(&cluster(&format!("{SASL}{lines}"), ""), &["create.topic.policy", "a.B", "GSSAPI", "a.D"]);
}

#[test]
fn the_remedy_for_a_topic_policy_names_the_minimum_of_replicas() {
    assert_blocks(&cluster("create.topic.policy.class.name=a.C", ""), &["set `yeoul.topic.replicas.min`"]);
}

#[test]
fn hidden_values_are_warnings_and_missing_values_are_blockers() {
    let hidden = ["jwks.endpoint.url", "expected.audience", "expected.issuer", "clock.skew.seconds"]
        .map(|name| format!("listener.name.plaintext.oauthbearer.sasl.oauthbearer.{name}=?\n"))
        .concat();
    let facts = cluster(&format!("{SASL}{OAUTH}{hidden}yeoul.http.listener=?"), "");
    assert_blocks(&facts, &[]);
    assert_finds(&facts, Program::Yeoul, Severity::Warning, &["hides the values", "key stores"]);
    assert_blocks(&cluster(&format!("{SASL}{OAUTH}"), ""), &["expected.audience", "unsigned tokens"]);
}

#[test]
fn tls_is_checked_without_its_files() {
    assert_blocks(&cluster(&format!("{TLS}ssl.keystore.password=?\nssl.enabled.protocols=TLSv1.2,TLSv1.1"), ""), &[]);
    assert_blocks(&cluster(&format!("{TLS}ssl.enabled.protocols=TLSv1.1"), ""), &["no supported version"]);
    assert_blocks(&cluster(&format!("{TLS}ssl.provider=BCJSSE\nssl.keystore.type=BCFKS"), ""), &["BCJSSE", "BCFKS"]);
    assert_blocks(
        &cluster(TLS, "listener.name.plaintext.ssl.cipher.suites=TLS_RSA_WITH_AES_128_CBC_SHA"),
        &["dynamic settings"],
    );
}

#[test]
fn each_protection_that_a_node_would_ignore_blocks() {
    assert_blocks(&cluster("authoriser.class.name=?", ""), &["rename it to `authorizer.class.name`"]);
    assert_blocks(&cluster("retention.ms=?", ""), &["rename it to `log.retention.ms`"]);
    assert_blocks(&cluster(TLS, "listener.name.plaintext.ssl.client.auth=required"), &["no trust store"]);
    assert_blocks(&Facts { acls: Acls::Present, ..cluster("", "") }, &["the cluster has ACLs"]);
    assert_blocks(&Facts { acls: Acls::Present, ..cluster("authorizer.class.name=", "") }, &[]);
    assert_finds(&Facts { acls: Acls::Hidden, ..cluster("", "") }, Program::Yeoul, Severity::Note, &["old ACLs"]);
}

#[test]
fn client_certificates_need_a_trust_store() {
    assert_blocks(&cluster(&format!("{TLS}ssl.client.auth=required"), ""), &["no trust store"]);
    assert_blocks(&cluster(&format!("{TLS}ssl.client.auth=required\nssl.truststore.certificates=?"), ""), &[]);
}

#[test]
fn a_file_replaces_the_static_settings_of_its_node() {
    let mut facts = cluster("authorizer.class.name=a.B", "");
    assert_blocks(&facts, &["StandardAuthorizer"]);
    let properties = properties(TLS);
    let path = "server.properties".to_owned();
    facts.files.push(NodeFile {
        path,
        startup: Startup::of(&properties, Secrets::Readable),
        properties,
        reference_error: None,
    });
    assert_blocks(&facts, &["cannot read the file /absent.pem"]);
    assert_finds(&facts, Program::Yeoul, Severity::Warning, &["running node: authorizer.class.name"]);
}

#[test]
fn the_way_back_names_a_file_with_other_log_directories_than_its_yeoul_node() {
    let mut facts = cluster("log.dirs=/elsewhere\nyeoul.journal.bytes.max=1000000", "");
    let properties = properties("");
    let path = "server.properties".to_owned();
    let startup = Startup::of(&properties, Secrets::Readable);
    facts.files.push(NodeFile { path, startup, properties, reference_error: None });
    assert_eq!(node(&mut facts).program(), Some(Program::Yeoul));
    assert_finds(&facts, Program::ApacheKafka, Severity::Warning, &["running node: log.dirs if"]);
}

#[test]
fn dynamic_settings_block_only_if_yeoul_would_lose_them() {
    let file = format!("{SASL}sasl.enabled.mechanisms=PLAIN\nlistener.name.plaintext.plain.sasl.jaas.config=?");
    assert_blocks(&cluster(&file, "log.retention.ms=5\nsasl.enabled.mechanisms=PLAIN"), &[]);
    for line in [
        "listener.name.plaintext.plain.sasl.jaas.config=?",
        "listeners=A://:1",
        "principal.builder.class=a.B",
        "num.io.threads=0",
    ] {
        let key = line.split('=').next().unwrap();
        assert_blocks(&cluster(&file, line), &[&format!("--entity-name 1 --delete-config {key}")]);
    }
}

#[test]
fn topics_block_with_tiered_storage_invalid_values_and_batches_beyond_the_journal() {
    let with = |resource| Facts { resources: vec![resource], ..cluster("socket.request.max.bytes=1000000000", "") };
    for (key, value) in [
        ("remote.storage.enable", "false"),
        ("flush.ms", "1"),
        ("message.format.version", ""),
        ("yeoul.acks.flush", ""),
    ] {
        assert_blocks(&with(resource(Scope::Topic, key, value)), &[]);
    }
    assert_blocks(&with(resource(Scope::Topic, "remote.storage.enable", "true")), &["tiered storage"]);
    assert_blocks(&with(resource(Scope::Topic, "segment.bytes", "100")), &["--delete-config segment.bytes"]);
    let large = Resource { max_message_bytes: Some(300 << 20), ..resource(Scope::Topic, "flush.ms", "1") };
    assert_blocks(&with(large), &["yeoul.journal.bytes.max=316669952"]);
    let pattern = with(resource(Scope::ClientMetrics, "match", "client_id=(?!a).*"));
    assert_finds(&pattern, Program::Yeoul, Severity::Warning, &["cannot use the subscription"]);
}

#[test]
fn directories_on_one_disk_need_space_for_all_their_journals() {
    let dir = |usable_bytes| DescribeLogDirsResult { total_bytes: 1 << 40, usable_bytes, ..Default::default() };
    let mut facts = cluster("", "");
    node(&mut facts).log_dirs = vec![dir(300 << 20), dir(301 << 20)];
    assert_blocks(&facts, &[]);
    node(&mut facts).log_dirs.extend([dir(300 << 20), DescribeLogDirsResult { error_code: 56, ..dir(-1) }]);
    assert_blocks(&facts, &["can need 528.0MiB", "offline"]);
}

#[test]
fn unhealthy_partitions_block_and_missing_redundancy_warns() {
    let with = |topic| Facts {
        topics: vec![topic],
        resources: vec![resource(Scope::Topic, "flush.ms", "1")],
        ..cluster("", "")
    };
    assert_blocks(&with(topic(-1, &[1, 2], &[1])), &["no leader"]);
    assert_blocks(&with(topic(1, &[1, 2], &[1])), &["under-replicated"]);
    assert_blocks(
        &Facts { reassignments: vec![TopicPartition::new("a", 0)], ..with(topic(1, &[1, 2], &[1])) },
        &["in progress"],
    );
    for (replicas, expected) in
        [(&[1][..], &["factor is 1"][..]), (&[1, 2], &["min.insync.replicas=1"]), (&[1, 2, 3], &[])]
    {
        assert_finds(&with(topic(1, replicas, replicas)), Program::Yeoul, Severity::Warning, expected);
    }
}

#[test]
fn a_voter_blocks_if_it_is_silent_or_stays_behind() {
    let voter = |replica_id, log_end_offset, last_fetch_timestamp, last_caught_up_timestamp| ReplicaState {
        replica_id,
        log_end_offset,
        last_fetch_timestamp,
        last_caught_up_timestamp,
        ..Default::default()
    };
    let with = |third| {
        let current_voters = vec![voter(1, 9, 60_000, 60_000), voter(2, 8, 59_500, 59_000), third];
        Facts {
            quorum: Some(PartitionData { leader_id: 1, high_watermark: 9, current_voters, ..Default::default() }),
            ..cluster("", "")
        }
    };
    assert_blocks(&with(voter(3, 9, 59_900, 59_900)), &[]);
    for third in [voter(3, 9, 50_000, 50_000), voter(3, 2, 59_900, 1000), voter(3, -1, -1, -1)] {
        assert_blocks(&with(third), &["down or lags"]);
    }
}

#[test]
fn a_missing_permission_blocks_and_names_the_acl() {
    let with = |part| {
        let error = ClientError::refused(ErrorCode::ClusterAuthorizationFailed);
        Facts { gaps: vec![Gap { part, subject: "node 1".to_owned(), error }], ..cluster("", "") }
    };
    assert_blocks(&with(Part::BrokerSettings), &["--operation DescribeConfigs --cluster"]);
    assert_blocks(&with(Part::Controller { id: 2, is_required: true }), &["not checked"]);
    assert_finds(
        &with(Part::Controller { id: 2, is_required: false }),
        Program::Yeoul,
        Severity::Warning,
        &["not checked"],
    );
}

#[test]
fn the_way_back_names_a_reservation_once() {
    let mut group = resource(Scope::Group, "yeoul.group.owner", "payments");
    group.overrides.insert("yeoul.group.allowed.hosts".to_owned(), "10.0.0.1".to_owned());
    let facts = Facts { resources: vec![group], ..cluster("", "") };
    assert_finds(&facts, Program::ApacheKafka, Severity::Blocker, &["--release --group=a`"]);
}

#[test]
fn the_way_back_names_own_settings_and_listeners_that_apache_kafka_reads_differently() {
    let blocks = |facts, expected: &[&str]| assert_finds(&facts, Program::ApacheKafka, Severity::Blocker, expected);
    let yeoul = |file: &str, dynamic| cluster(&format!("yeoul.journal.bytes.max=4194304\n{file}"), dynamic);
    blocks(yeoul(&format!("{TLS}ssl.keystore.type=PEM"), "log.retention.ms=5"), &[]);
    blocks(yeoul(TLS, "yeoul.acks.flush=false"), &["ssl.keystore.type=PEM"]);
    blocks(yeoul(&format!("{TLS}ssl.keystore.type=PEM\nssl.keystore.password=?"), ""), &["`ssl.keystore.password`"]);
    assert_finds(
        &yeoul("process.roles=neither", ""),
        Program::ApacheKafka,
        Severity::Warning,
        &["invalid or incomplete"],
    );
    blocks(yeoul(&format!("{SASL}{OAUTH}"), ""), &["unsigned OAuth tokens"]);
    blocks(yeoul("yeoul.sasl.oauthbearer.groups.claim=groups", ""), &["the denials for `Group:NAME`"]);
    blocks(
        Facts { resources: vec![resource(Scope::Topic, "yeoul.table.enable", "true")], ..yeoul("", "") },
        &["--entity-name a"],
    );
}

#[test]
fn the_way_back_ends_the_puts_and_disables_their_feature() {
    let blocks = |facts, expected| assert_finds(&facts, Program::ApacheKafka, Severity::Blocker, &[expected]);
    let yeoul = || cluster("yeoul.journal.bytes.max=4194304", "");
    let with_topic = |value| Facts { resources: vec![resource(Scope::Topic, "yeoul.put.enable", value)], ..yeoul() };
    let mut raised = yeoul();
    raised.features.insert("yeoul.put.version".to_owned(), 1);

    blocks(with_topic("true"), "--add-config yeoul.put.enable=false");
    blocks(with_topic("false"), "--delete-config yeoul.put.enable");
    blocks(raised, "disable --feature yeoul.put.version");
}

#[test]
fn the_way_back_deletes_the_views_and_disables_their_feature() {
    let mut facts = cluster("yeoul.journal.bytes.max=4194304", "");
    facts.features.insert("yeoul.view.version".to_owned(), 1);

    assert_finds(&facts, Program::ApacheKafka, Severity::Blocker, &["disable --feature yeoul.view.version"]);
}

#[test]
fn only_a_whole_batch_is_judged() {
    let mut builder = BatchBuilder::new(0, Compression::None);
    builder.push(0, None, Some(b"value"), &[]);
    let batch = builder.build();
    assert_eq!(sampling::judge_batch(&batch), Some(Sample::Current));
    assert!((0..batch.len()).all(|len| sampling::judge_batch(&batch.slice(..len)).is_none()));
    let damaged = [&batch[..batch.len() - 1], b"x"].concat().into();
    assert!(matches!(sampling::judge_batch(&damaged), Some(Sample::Unreadable(_))));
}

#[test]
fn the_text_is_short_and_safe_for_any_number_of_hostile_names() {
    let mut findings = Findings::default();
    for index in 0..5000 {
        findings.block(Area::Health, &format!("a\n\x1b{index}"), "problem", "remedy");
    }
    let text = report::text(&Facts::default(), &findings, Program::Yeoul);
    assert!(text.contains("and 4990 more") && text.lines().count() == 7 && !text.contains('\x1b'), "{text}");
}
