use super::*;
use crate::listener::{Listener, SecurityProtocol};
use std::path::PathBuf;

/// The properties of a single node with changes: `key=value` sets a property, `-key` removes it.
fn changed(changes: &[&str]) -> Properties {
    let base = BrokerConfig::standalone(Path::new("/data"));
    let removed = |key: &str| changes.iter().any(|change| change.strip_prefix('-') == Some(key));
    let mut properties: Properties = base.iter().filter(|(key, _)| !removed(key)).collect();
    for change in changes.iter().filter(|change| !change.starts_with('-')) {
        properties.set_pair(change).unwrap();
    }
    properties
}

fn read(changes: &[&str]) -> (BrokerConfig, Vec<Notice>) {
    BrokerConfig::new(&changed(changes)).unwrap_or_else(|errors| panic!("{changes:?}: {errors:?}"))
}

fn errors(changes: &[&str]) -> Vec<String> {
    let errors = BrokerConfig::new(&changed(changes)).expect_err("invalid settings");
    errors.into_iter().map(|error| error.message).collect()
}

fn shown(listeners: &[Listener]) -> Vec<String> {
    listeners.iter().map(Listener::to_string).collect()
}

#[test]
fn a_node_without_a_file_is_broker_and_controller_on_the_loopback_interface() {
    let (config, notices) = read(&[]);
    assert_eq!(config.node.id, 1);
    assert_eq!(config.node.roles, Roles { broker: true, controller: true, witness: false });
    assert_eq!(shown(&config.network.listeners), ["PLAINTEXT://127.0.0.1:9092"]);
    assert_eq!(shown(&config.network.advertised), ["PLAINTEXT://127.0.0.1:9092"]);
    assert_eq!(shown(&config.network.controller_listeners), ["CONTROLLER://127.0.0.1:9093"]);
    assert_eq!(config.node.log_dirs, [PathBuf::from("/data")]);
    assert_eq!(config.node.metadata_log_dir, PathBuf::from("/data"));
    assert_eq!(config.offsets_topic.replication_factor, 1);
    assert_eq!(config.limits.queued_request_bytes_max, None);
    let keys: Vec<_> = notices.iter().map(|notice| notice.key.as_str()).collect();
    assert!(keys.iter().all(|key| key.contains(".state.")), "{keys:?}");
}

#[test]
fn the_old_name_of_the_node_id_is_accepted_and_must_have_the_same_value() {
    assert_eq!(read(&["-node.id", "broker.id=1"]).0.node.id, 1);
    assert_eq!(errors(&["broker.id=2"]), ["You must set `node.id` to the same value as `broker.id`."]);
}

#[test]
fn log_dirs_overrides_log_dir_and_duplicates_are_removed() {
    let dirs = |changes: &[&str]| read(changes).0.node.log_dirs;
    assert_eq!(dirs(&["log.dirs=/a, /b ,/a"]), [PathBuf::from("/a"), PathBuf::from("/b")]);
    assert_eq!(dirs(&["-log.dirs", "log.dir=/q"]), [PathBuf::from("/q")]);
    assert_eq!(dirs(&["-log.dirs"]), [PathBuf::from("/tmp/kafka-logs")]);
}

#[test]
fn controller_listeners_are_advertised_to_other_nodes_only() {
    let (config, _) = read(&["advertised.listeners=PLAINTEXT://h:1,CONTROLLER://h:2"]);
    assert_eq!(shown(&config.network.advertised), ["PLAINTEXT://h:1"]);
    assert_eq!(shown(&config.network.advertised_controllers), ["CONTROLLER://h:2"]);
    let (config, _) = read(&["advertised.listeners=PLAINTEXT://h:1"]);
    assert_eq!(shown(&config.network.advertised_controllers), ["CONTROLLER://127.0.0.1:9093"]);
    let two = [
        "listeners=PLAINTEXT://:9092,INSIDE://:9094,CONTROLLER://:9093",
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,INSIDE:PLAINTEXT,CONTROLLER:PLAINTEXT",
        "inter.broker.listener.name=inside",
    ];
    assert_eq!(read(&two).0.network.inter_broker_listener, "INSIDE");
}

#[test]
fn an_advertised_port_of_a_controller_is_a_notice() {
    let messages = |advertised: &str| {
        let (_, notices) = read(&[&format!("advertised.listeners={advertised}")]);
        notices.into_iter().filter(|notice| notice.key == "advertised.listeners").collect::<Vec<_>>()
    };
    let notices = messages("PLAINTEXT://127.0.0.1:9093");
    assert_eq!(notices.len(), 1);
    assert!(notices[0].message.contains("PLAINTEXT://127.0.0.1:9093"), "{notices:?}");
    assert!(notices[0].hint.as_ref().is_some_and(|hint| hint.contains("port 9092")), "{notices:?}");
    assert_eq!(messages("PLAINTEXT://127.0.0.1:9092,CONTROLLER://127.0.0.1:9093"), []);
    assert_eq!(messages("PLAINTEXT://h:19092"), []);
}

#[test]
fn a_node_with_only_the_broker_role_connects_to_other_controllers() {
    let (config, _) = read(&["process.roles=broker", "listeners=PLAINTEXT://:9092", "node.id=2"]);
    assert_eq!(config.node.voters, [Voter { id: 1, host: "127.0.0.1".into(), port: 9093 }]);
    let (config, _) = read(&["-controller.quorum.voters", "controller.quorum.bootstrap.servers=localhost:9093"]);
    assert_eq!(config.node.bootstrap_servers, [("localhost".to_owned(), 9093)]);
}

/// Changes to the settings of a node, and Apache Kafka's error message for them.
const REFUSED: &[(&[&str], &str)] = &[
    (&["-process.roles"], "Missing required configuration \"process.roles\" which has no default value."),
    (&["-node.id"], "Missing required configuration \"node.id\" which has no default value."),
    (
        &["-controller.listener.names"],
        "Missing required configuration \"controller.listener.names\" which has no default value.",
    ),
    (
        &["process.roles="],
        "Configuration 'process.roles' must not be empty. Valid values include: [broker, controller, witness]",
    ),
    (
        &["process.roles=foo"],
        "Invalid value foo for configuration process.roles: String must be one of: broker, controller, witness",
    ),
    (
        &["process.roles=broker,witness"],
        "A witness cannot be a broker too, because it must survive the loss of each broker.",
    ),
    (&["process.roles=witness", "log.dirs=/a,/b"], "A witness has a single log directory."),
    (
        &["process.roles=broker", "listeners=PLAINTEXT://:9092"],
        "If process.roles contains just the 'broker' role, the node id 1 must not be included in the set of voters controller.quorum.voters=Set(1)",
    ),
    (
        &["process.roles=controller"],
        "The listeners config must only contain KRaft controller listeners from controller.listener.names when process.roles=controller",
    ),
    (&["node.id=-1"], "Invalid value -1 for configuration node.id: Value must be at least 0"),
    (
        &["-controller.quorum.voters"],
        "If using process.roles, either controller.quorum.bootstrap.servers must contain the set of bootstrap controllers or controller.quorum.voters must contain a parseable set of controllers.",
    ),
    (
        &["controller.quorum.voters=2@h:1"],
        "If process.roles contains the 'controller' role, the node id 1 must be included in the set of voters controller.quorum.voters=Set(2)",
    ),
    (
        &["controller.quorum.voters=foo"],
        "Invalid configuration value for controller.quorum.voters. Each entry should be in the form `{id}@{host}:{port}`.",
    ),
    (
        &["controller.quorum.voters=1@h"],
        "Failed to parse host name from entry 1@h for the configuration controller.quorum.voters. Each entry should be in the form `{id}@{host}:{port}`.",
    ),
    (&["controller.quorum.voters=1@0.0.0.0:9093"], "Host string (0.0.0.0) is not routeable"),
    (&["controller.quorum.voters=a@h:9"], "Failed to parse voter ID as an integer from a"),
    (
        &["-controller.quorum.voters", "controller.quorum.bootstrap.servers=localhost"],
        "Failed to parse host name from localhost for the configuration controller.quorum.bootstrap.servers. Each entry should be in the form \"{host}:{port}\"",
    ),
    (
        &["controller.listener.names="],
        "Configuration 'controller.listener.names' must not be empty. Valid values include: any non-empty value",
    ),
    (
        &["controller.listener.names=FOO", "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT"],
        "controller.listener.names must contain at least one value appearing in the 'listeners' configuration when running the KRaft controller role",
    ),
    (
        &[
            "controller.listener.names=CONTROLLER,FOO",
            "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT",
        ],
        "controller.listener.names must only contain values appearing in the 'listeners' configuration when running the KRaft controller role",
    ),
    (&["listeners="], "Configuration 'listeners' must not be empty. Valid values include: any non-empty value"),
    (
        &["listeners=CONTROLLER://:9093"],
        "There must be at least one broker advertised listener. Perhaps all listeners appear in controller.listener.names?",
    ),
    (
        &["advertised.listeners=PLAINTEXT://0.0.0.0:9092"],
        "advertised.listeners cannot use the nonroutable meta-address 0.0.0.0. Use a routable IP address.",
    ),
    (
        &["advertised.listeners=FOO://h:9092"],
        "Error creating broker listeners from '[FOO://h:9092]': No security protocol defined for listener FOO",
    ),
    (
        &["listener.security.protocol.map=PLAINTEXT:PLAINTEXT"],
        "Error creating broker listeners from '[PLAINTEXT://127.0.0.1:9092, CONTROLLER://127.0.0.1:9093]': No security protocol defined for listener CONTROLLER",
    ),
    (
        &["listener.security.protocol.map=PLAINTEXT:FOO"],
        "Invalid security protocol `FOO` defined in listener.security.protocol.map",
    ),
    (
        &["inter.broker.listener.name=FOO"],
        "Listener with name FOO defined in inter.broker.listener.name not found in listener.security.protocol.map.",
    ),
    (
        &["inter.broker.listener.name=CONTROLLER"],
        "inter.broker.listener.name must be a listener name defined in advertised.listeners. The valid options based on currently configured listeners are PLAINTEXT",
    ),
    (
        &["security.inter.broker.protocol=FOO"],
        "Invalid value FOO for configuration security.inter.broker.protocol: String must be one of: PLAINTEXT, SSL, SASL_PLAINTEXT, SASL_SSL",
    ),
    (&["log.dirs="], "Configuration 'log.dirs' must not be empty. Valid values include: any non-empty value"),
    (&["log.retention.hours=0"], "log.retention.ms must be unlimited (-1) or, greater than or equal to 1"),
    (&["num.partitions=0"], "Invalid value 0 for configuration num.partitions: Value must be at least 1"),
    (&["num.partitions=x"], "Invalid value x for configuration num.partitions: Not a number of type INT"),
    (
        &["auto.create.topics.enable=maybe"],
        "Invalid value maybe for configuration auto.create.topics.enable: Expected value to be either true or false",
    ),
    (
        &["log.cleaner.min.cleanable.ratio=2"],
        "Invalid value 2.0 for configuration log.cleaner.min.cleanable.ratio: Value must be no more than 1",
    ),
    (
        &["log.cleaner.min.cleanable.ratio=x"],
        "Invalid value x for configuration log.cleaner.min.cleanable.ratio: Not a number of type DOUBLE",
    ),
    (&["queued.max.request.bytes=3"], "queued.max.request.bytes must be larger or equal to socket.request.max.bytes"),
    (
        &["connections.max.idle.ms=5"],
        "connection.failed.authentication.delay.ms=100 should always be less than connections.max.idle.ms=5 to prevent failed authentication responses from timing out",
    ),
    (
        &["group.coordinator.rebalance.protocols=foo"],
        "Invalid value foo for configuration group.coordinator.rebalance.protocols: String must be one of: consumer, classic, share, streams",
    ),
];

#[test]
fn invalid_settings_are_rejected_with_kafkas_messages() {
    for (changes, why) in REFUSED {
        assert_eq!(errors(changes), [*why], "{changes:?}");
    }
}

#[test]
fn settings_that_kafka_accepts_are_valid() {
    for change in [
        "num.partitions= 3 ",
        "auto.create.topics.enable= TRUE ",
        "log.cleanup.policy=",
        "log.cleanup.policy=compact,compact",
        "socket.send.buffer.bytes=-5",
        "log.retention.ms=-2",
        "group.min.session.timeout.ms=100",
        "message.max.bytes=200000000",
        "offsets.topic.num.partitions=1",
    ] {
        read(&[change]);
    }
}

#[test]
fn all_errors_are_returned_at_once() {
    assert_eq!(errors(&["num.partitions=x", "node.id=y", "-process.roles"]).len(), 3);
}

#[test]
fn the_notice_for_an_unknown_setting_suggests_the_closest_name() {
    let (_, notices) = read(&[
        "num.partition=3",
        "retention.ms=604800000",
        "my.plugin.key=1",
        "num.io.threads=9",
        "num.network.threads=3",
    ]);
    let messages: Vec<_> =
        notices.iter().filter(|notice| notice.message.starts_with("unknown")).map(Notice::to_string).collect();
    assert_eq!(
        messages,
        [
            "unknown setting `my.plugin.key`",
            "unknown setting `num.partition`\nhint: did you mean `num.partitions`?",
            "unknown setting `retention.ms`\nhint: did you mean `log.retention.ms`?",
        ]
    );
}

#[test]
fn one_notice_lists_all_settings_that_yeoul_will_never_need() {
    let (_, notices) = read(&["num.io.threads=9", "background.threads=11", "num.network.threads=3"]);
    let [notice] = &notices[..] else { panic!("expected one notice: {notices:?}") };
    assert_eq!(notice.message, "`background.threads`, `num.io.threads` have no effect in Yeoul");
}

#[test]
fn only_the_settings_of_a_missing_feature_are_not_supported_yet() {
    let (_, notices) = read(&[
        "listener.name.plaintext.num.network.threads=9",
        "num.io.threads=9",
        "sasl.kerberos.service.name=kafka",
    ]);
    let messages: Vec<&str> = notices.iter().map(|notice| notice.message.as_str()).collect();
    let expected = [
        "`listener.name.plaintext.num.network.threads` has no effect in Yeoul",
        "`num.io.threads` has no effect in Yeoul",
        "not supported yet, ignored: `sasl.kerberos.service.name`",
    ];
    assert_eq!(messages, expected);
}

#[test]
fn unsupported_settings_that_are_unsafe_to_ignore_are_errors() {
    assert!(errors(&["yeoul.ack.flush=false"])[0].contains("unknown setting `yeoul.ack.flush`"));
}

#[test]
fn a_file_with_rules_that_are_not_enforced_is_refused_with_all_of_them_at_once() {
    let secured = [
        "listeners=SASL_SSL://:9092,CONTROLLER://127.0.0.1:9093",
        "inter.broker.listener.name=SASL_SSL",
        "authorizer.class.name=kafka.security.authorizer.AclAuthorizer",
        "create.topic.policy.class.name=a.Policy",
        "listener.name.sasl_ssl.ssl.engine.factory.class=a.B",
    ];
    let named = ["authorizer.class.name", "create.topic.policy.class.name", "ssl.engine.factory.class"];
    let said = errors(&secured);
    assert_eq!(said.len(), 3, "{said:#?}");
    for (name, message) in named.into_iter().zip(&said) {
        assert!(message.starts_with(&format!("`{name}` ")), "{message}");
    }
    assert_eq!(errors(&[&secured[..], &["num.partitions=x"]].concat()).len(), 4);
}

#[test]
fn a_rule_that_is_empty_or_as_kafka_has_it_by_default_is_no_rule() {
    let builder = "org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder";
    read(&[
        "authorizer.class.name=",
        "super.users=",
        "ssl.client.auth=none",
        "remote.log.storage.system.enable=false",
        &format!("principal.builder.class={builder}"),
    ]);
}

#[test]
fn settings_of_a_mechanism_are_checked_and_their_secrets_are_never_printed() {
    let (config, notices) =
        read(&["listener.name.out.plain.sasl.jaas.config=hunter2", "delegation.token.secret.key=hunter2"]);
    let dynamic = crate::Overrides::from([("listener.name.out.ssl.key.password".to_owned(), "hunter2".to_owned())]);
    let printed = format!("{:?} {notices:?}", config.with_dynamic(&Default::default(), &dynamic));
    assert!(!printed.contains("hunter2") && !format!("{notices:?}").contains("jaas"), "{printed}");
    assert!(errors(&["listener.name.out.scram-sha-256.connections.max.reauth.ms=1h"])[0].contains("Not a number"));
}

#[test]
fn tiered_storage_needs_an_address_and_hides_the_settings_of_its_store() {
    let enable = "remote.log.storage.system.enable=true";
    assert!(errors(&[enable])[0].contains("rsm.config.url"));
    let (config, notices) = read(&[enable, "rsm.config.url=s3://me:hunter2@bucket", "rsm.config.token=hunter2"]);
    assert_eq!(config.tier.options, [("token".to_owned(), "hunter2".to_owned())]);
    assert!(notices.is_empty() && !format!("{config:?} {:?}", crate::describe_broker(&config)).contains("hunter2"));
    let (config, notices) = read(&["rsm.config.url=/tier"]);
    assert_eq!((config.tier.url, notices.len()), (None, 1));
}

#[test]
fn a_prefix_that_applies_to_no_listener_is_a_notice() {
    let notices = |name: &str| read(&[&format!("listener.name.{name}.max.connections=9")]).1;
    for name in ["CONTROLLER", "controler"] {
        let ([notice], prefix) = (&notices(name)[..], format!("`listener.name.{name}.`")) else { panic!("{name}") };
        assert!(notice.message.contains(&prefix), "{notice:?}");
    }
    assert!(notices("controller").is_empty());
    let map = "listener.security.protocol.map=PLAINTEXT:PLAINTEXT, INSIDE:SSL,CONTROLLER:PLAINTEXT";
    assert!(read(&[map, "listener.name.inside.ssl.client.auth=required"]).1.is_empty());
}

#[test]
fn a_misspelled_protection_is_an_error_that_names_the_intended_key() {
    for (line, intended) in [
        ("authoriser.class.name=a.B", "authorizer.class.name"),
        ("Authorizer_Class_Name=a.B", "authorizer.class.name"),
        ("super.user=User:a", "super.users"),
        ("retention.ms=-1", "log.retention.ms"),
        ("retension.ms=-1", "log.retention.ms"),
        ("retention.hours=720", "log.retention.hours"),
        ("cleanup.policy=compact", "log.cleanup.policy"),
        ("offset.retention.minutes=99999", "offsets.retention.minutes"),
        ("tls.client.auth=required", "ssl.client.auth"),
        ("listener.name.controler.ssl.client.auth=required", "listener.name.controller.ssl.client.auth"),
        ("listener.name.CONTROLLER.ssl.client.auth=required", "listener.name.controller.ssl.client.auth"),
        ("listener.name.plaintext.plain.sasl.jaas.confg=a", "listener.name.plaintext.plain.sasl.jaas.config"),
    ] {
        let said = errors(&[line]);
        assert!(said.len() == 1 && said[0].contains(&format!("so `{intended}` would")), "{line}: {said:?}");
    }
}

#[test]
fn a_retention_with_an_unknown_unit_is_an_error_that_advises_no_plain_rename() {
    for line in
        ["log.retention.days=30", "log.retention.weeks=2", "log.retention.seconds=9", "offsets.retention.days=30"]
    {
        let said = errors(&[line]);
        assert!(said.len() == 1 && said[0].contains("so no setting `"), "{line}: {said:?}");
    }
}

#[test]
fn the_key_of_a_plug_in_and_a_misspelling_without_consequence_prevent_no_start() {
    read(&[
        "opa.authorizer.class.name=a.B",
        "ldap.ssl.truststore.location=/a",
        "s3.retention.ms=5",
        "security.protocol=SASL_SSL",
        "logs.dir=/a",
        "cleanup.policy=delete",
        "allow.everyone.if.no.acl.foud=false",
        "listener.name.controler.ssl.client.auth=none",
    ]);
    read(&["retention.ms=-1", "log.retention.ms=-1"]);
    read(&["retention.ms=3600000", "log.retention.hours=1"]);
}

const SASL_SSL: &str = "listener.security.protocol.map=PLAINTEXT:SASL_SSL,CONTROLLER:PLAINTEXT";
const SSL: &str = "listener.security.protocol.map=PLAINTEXT:SSL,CONTROLLER:PLAINTEXT";
const TRUST_STORE: &str = "ssl.truststore.location=/ca.crt";
const OWN_CERTIFICATES: &str = "listener.name.plaintext.ssl.client.auth=required";

#[test]
fn a_listener_that_would_accept_more_certificates_than_the_settings_say_is_an_error() {
    let of_other = "listener.name.old.ssl.client.auth=required";
    for (lines, reason) in [
        (&[SSL, "ssl.client.auth=required"][..], "no trust store"),
        (&[SSL, "ssl.client.auth=requested"], "no trust store"),
        (&[SASL_SSL, OWN_CERTIFICATES, TRUST_STORE, "listener.name.plaintext.ssl.truststore.location="], "no trust"),
        (&[SASL_SSL, "ssl.client.auth=required", TRUST_STORE], "does not apply to the SASL_SSL listener"),
        (&[SSL, of_other, TRUST_STORE], "does not apply to the SSL listener"),
        (&[SSL, "listener.name.plaintext.ssl.client.authentication=required"], "does not apply to the SSL listener"),
        (&[SSL, "listener.plaintext.ssl.client.auth=required"], "does not apply to the SSL listener"),
        (&[OWN_CERTIFICATES, TRUST_STORE], "has no TLS"),
    ] {
        assert!(errors(lines)[0].contains(reason), "{lines:?}");
    }

    read(&[SSL, "ssl.client.auth=required", TRUST_STORE]);
    read(&[SASL_SSL, "ssl.client.auth=required", "listener.name.plaintext.ssl.client.auth=none"]);
}

#[test]
fn a_dynamic_change_cannot_do_what_would_prevent_a_start() {
    let (config, _) = read(&[SSL]);
    let error = |config: &BrokerConfig, pairs: &[(&str, &str)]| {
        let proposed = pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        crate::validate_dynamic(config, &proposed, Level::Node).err().unwrap_or_default()
    };
    assert!(error(&config, &[("ssl.client.auth", "required")]).contains("no trust store"));
    assert!(error(&config, &[("retention.ms", "-1")]).contains("`log.retention.ms`"));

    let stored = config.with_dynamic(&Overrides::new(), &[("retention.ms".to_owned(), "-1".to_owned())].into());
    assert_eq!(error(&stored, &[("retention.ms", "-1"), ("max.connections", "9")]), "");
}

#[test]
fn the_logins_of_sasl_ssl_reach_a_remote_console_and_registry_only_through_https() {
    let uses_tls = |host: &str, lines: &[&str]| {
        let [http, registry] = ["http", "registry"].map(|name| format!("yeoul.{name}.listener={host}:1"));
        let (config, _) = read(&[&[http.as_str(), registry.as_str()], lines].concat());
        [config.monitoring.http_uses_tls, config.monitoring.registry_uses_tls]
    };
    assert_eq!(uses_tls("", &[SASL_SSL]), [true, true]);
    assert_eq!(uses_tls("", &[SASL_SSL, "yeoul.http.ssl.enable=false"]), [false, true]);
    assert_eq!(uses_tls("127.0.0.1", &[SASL_SSL]), [false, false]);
    assert_eq!(uses_tls("", &[SSL]), [false, false]);
    assert_eq!(uses_tls("", &[SASL_SSL, OWN_CERTIFICATES, TRUST_STORE]), [false, false]);
}

#[test]
fn only_listeners_beyond_the_loopback_can_be_reached_from_elsewhere() {
    let reachable = |listeners: &str| {
        let (config, _) = read(&[listeners]);
        shown(&config.network.reachable().cloned().collect::<Vec<_>>())
    };
    assert!(reachable("listeners=PLAINTEXT://localhost:9092,CONTROLLER://[::1]:9093").is_empty());
    assert_eq!(
        reachable("listeners=PLAINTEXT://:9092,CONTROLLER://10.0.0.1:9093"),
        ["PLAINTEXT://:9092", "CONTROLLER://10.0.0.1:9093"]
    );
}

#[test]
fn a_node_that_does_not_start_can_have_unsupported_settings() {
    let file = |more: &[&str]| {
        let usual = ["process.roles=broker", "node.id=1", "controller.listener.names=CONTROLLER"];
        let listeners = ["listeners=SASL_SSL://:9092", "inter.broker.listener.name=SASL_SSL"];
        let all = [&usual[..], &listeners, &["controller.quorum.bootstrap.servers=c:9093"], more].concat();
        BrokerConfig::of_stopped_node(&Properties::parse(&all.join("\n")).unwrap())
    };
    let (config, _) = file(&["authorizer.class.name=a.B"]).unwrap();
    assert_eq!(config.network.listeners[0].protocol, SecurityProtocol::SaslSsl);
    assert!(file(&["log.retention.ms=0"]).is_err());
}

#[test]
fn dynamic_settings_override_only_settings_that_can_change_at_runtime() {
    let (config, _) = read(&[]);
    let cluster = Overrides::from([
        ("producer.id.expiration.ms".to_owned(), "7".to_owned()),
        ("max.connections".to_owned(), "x".to_owned()),
        ("num.partitions".to_owned(), "7".to_owned()),
    ]);
    let dynamic = config.with_dynamic(&cluster, &Overrides::new());
    assert_eq!(dynamic.logs.producer_id_expiration_ms, 7);
    assert_eq!(dynamic.limits.connections_max, config.limits.connections_max);
    assert_eq!(dynamic.topics.partitions, config.topics.partitions);
    assert_eq!(dynamic.network, config.network);
}

#[test]
fn an_invalid_node_id_is_reported_once_for_the_key_in_the_file() {
    for (key, changes) in [("node.id", ["-broker.id", "node.id=x"]), ("broker.id", ["-node.id", "broker.id=x"])] {
        let errors = BrokerConfig::new(&changed(&changes)).unwrap_err();
        let [error] = &errors[..] else { panic!("{errors:?}") };
        assert!(error.message.contains(key) && error.hint.is_none(), "{error}");
    }
}

#[test]
fn a_file_for_zookeeper_is_one_error_and_its_hint_contains_a_valid_file() {
    let old = Properties::from_iter([
        ("broker.id", "0"),
        ("zookeeper.connect", "localhost:2181"),
        ("zookeeper.connection.timeout.ms", "18000"),
        ("sasl.enabled.mechanisms", "PLAIN"),
        ("log.dirs", "/data"),
    ]);
    let errors = BrokerConfig::new(&old).unwrap_err();
    assert_eq!(errors, BrokerConfig::of_stopped_node(&old).unwrap_err());
    let [error] = &errors[..] else { panic!("{errors:?}") };
    assert!(error.message.contains("KRaft instead of ZooKeeper"), "{error}");
    let hint = error.hint.as_deref().unwrap_or_default();
    let pairs = hint.lines().filter_map(|line| line.split_once('=')).filter(|(key, _)| !key.contains(' '));
    let (config, _) = BrokerConfig::new(&pairs.chain([("log.dirs", "/data")]).collect()).unwrap();
    assert_eq!(config.node.id, 0);
}

#[test]
fn a_negative_broker_id_does_not_replace_the_node_id() {
    let standalone = BrokerConfig::standalone(std::path::Path::new("/data"));
    let properties = standalone.iter().filter(|(key, _)| *key != "node.id").chain([("broker.id", "-1")]).collect();
    let errors = BrokerConfig::new(&properties).unwrap_err();
    assert!(errors[0].message.contains("the same value as `broker.id`"), "{errors:?}");
}
