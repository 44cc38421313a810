//! The flags of `yeoul configs` and their valid combinations.

use std::path::PathBuf;

use clap::Args;

use super::changes::{Changes, parse_additions, parse_deletions, parse_literals};
use super::entities::{ClientEntity, EntityType, Name};
use super::names::EntityNames;
use crate::commands::HELP;
use crate::connection::{Nodes, read_properties};
use crate::terminal::failure::Failure;
use crate::terminal::suggested_values::SuggestedValues;
use crate::terminal::table::Form;

const EXAMPLES: &str = "\
  yeoul configs flights
  yeoul configs --bootstrap-server 127.0.0.1:9092 --alter --topic flights --add-config retention.ms=86400000,cleanup.policy=[compact,delete]
  yeoul configs --bootstrap-server 127.0.0.1:9092 --alter --broker-defaults --delete-config log.retention.ms
  yeoul configs --bootstrap-server 127.0.0.1:9092 --alter --user alice --add-config SCRAM-SHA-512=[iterations=8192,password=secret]
  yeoul configs --bootstrap-server 127.0.0.1:9092 --alter --user alice --client-defaults --add-config producer_byte_rate=1048576
  yeoul configs --bootstrap-server 127.0.0.1:9092 --describe --broker 1 --all --output json";

const ONE_ACTION: &str = "Command must include exactly one action: --describe, --alter";

/// The arguments of `configs`.
#[derive(Args, Debug, Default)]
#[command(help_template = HELP, before_help = EXAMPLES)]
pub struct ConfigsArgs {
    #[command(flatten)]
    pub(crate) nodes: Nodes,

    /// Show configs
    #[arg(long, help_heading = "Actions")]
    pub describe: bool,
    /// Change configs
    #[arg(long, help_heading = "Actions")]
    pub alter: bool,

    /// Topic name
    #[arg(long, help_heading = "Entity")]
    pub topic: Option<String>,
    /// Broker ID
    #[arg(long, value_name = "ID", help_heading = "Entity")]
    pub broker: Option<String>,
    /// Default configs of all brokers
    #[arg(long, help_heading = "Entity")]
    pub broker_defaults: bool,
    /// Broker ID, for the log levels of that broker
    #[arg(long, value_name = "ID", help_heading = "Entity")]
    pub broker_logger: Option<String>,
    /// Group ID
    #[arg(long, value_name = "ID", help_heading = "Entity")]
    pub group: Option<String>,
    /// Name of a client metrics subscription
    #[arg(long, value_name = "NAME", help_heading = "Entity")]
    pub client_metrics: Option<String>,
    /// Client ID
    #[arg(long, value_name = "ID", help_heading = "Entity")]
    pub client: Option<String>,
    /// Default quotas of all clients
    #[arg(long, help_heading = "Entity")]
    pub client_defaults: bool,
    /// User name
    #[arg(long, help_heading = "Entity")]
    pub user: Option<String>,
    /// Default quotas of all users
    #[arg(long, help_heading = "Entity")]
    pub user_defaults: bool,
    /// IP address
    #[arg(long, help_heading = "Entity")]
    pub ip: Option<String>,
    /// Default quotas of all IP addresses
    #[arg(long, help_heading = "Entity")]
    pub ip_defaults: bool,
    /// Entity type: topics, brokers, broker-loggers, groups, client-metrics, clients, users or ips
    #[arg(long, value_name = "KIND", help_heading = "Entity", hide_possible_values = true, value_parser = SuggestedValues(&["topics", "brokers", "broker-loggers", "groups", "client-metrics", "clients", "users", "ips"]))]
    pub entity_type: Vec<String>,
    #[command(flatten)]
    pub entity_names: EntityNames,

    #[arg(
        long,
        value_name = "PAIRS",
        help = "Configs to set, for example a=1,b=[x,y]; brackets enclose values with commas"
    )]
    pub add_config: Option<String>,
    /// Properties file with the configs to set
    #[arg(long, value_name = "FILE")]
    pub add_config_file: Option<PathBuf>,
    /// Configs to delete, for example a,b; they return to their defaults
    #[arg(long, value_name = "KEYS")]
    pub delete_config: Option<String>,
    /// Include default and static configs
    #[arg(long)]
    pub all: bool,
    /// Also apply a change that ends the puts or the lookups of a topic
    #[arg(long, conflicts_with = "describe")]
    pub execute: bool,
    /// With `topics alter`: only check and show the change
    #[arg(long, hide = true, requires_all = ["short_form", "topic"], conflicts_with_all = ["execute", "describe"])]
    pub dry_run: bool,
    /// No effect: the command does not ask for confirmation
    #[arg(long, hide = true)]
    pub force: bool,
    /// The action was a plain word, as in `topics alter orders --config retention.ms=1000`
    #[arg(long, hide = true)]
    pub short_form: bool,
    /// A `--config` of that form: one pair, whose value stays as it is
    #[arg(long, value_name = "PAIR", hide = true)]
    pub literal_config: Vec<String>,
    #[command(flatten)]
    pub form: Form,
}

/// The requested action.
#[derive(Debug, PartialEq, Eq)]
pub enum Action {
    /// Shows the configs of one entity, or of all entities of this type.
    Describe { kind: EntityType, name: Option<Name> },
    /// Shows the quotas and credentials of users, clients or IP addresses.
    DescribeClientEntity(ClientEntity),
    /// Changes configs.
    Alter { kind: EntityType, name: Name, changes: Changes },
    /// Changes the quotas or credentials of a user, client or IP address.
    AlterClientEntity { entity: ClientEntity, changes: Changes },
}

fn usage(words: impl Into<String>) -> Failure {
    Failure::Usage(words.into())
}

impl ConfigsArgs {
    /// Returns the requested action. Rejects invalid combinations of flags with Kafka's messages.
    pub fn action(&self) -> Result<Action, Failure> {
        if self.describe == self.alter {
            return Err(usage(ONE_ACTION));
        }
        self.check_conflicts()?;

        let kinds = self.kinds()?;
        let names = self.names();
        check_broker_ids(&kinds, &names)?;
        if self.describe { self.description(&kinds, names) } else { self.alteration(&kinds, names) }
    }

    fn description(&self, kinds: &[EntityType], names: Vec<Name>) -> Result<Action, Failure> {
        let listed = listed(kinds);
        if names.contains(&Name::Default) && !kinds.iter().any(|kind| kind.has_defaults()) {
            return Err(usage(format!("--entity-default must not be specified with --describe of {listed}")));
        }
        match kinds {
            [kind, ..] if !kind.has_quotas() => {
                if *kind == EntityType::BrokerLoggers && names.is_empty() {
                    return Err(usage(format!("An entity name must be specified with --describe of {listed}")));
                }
                Ok(Action::Describe { kind: *kind, name: names.into_iter().next() })
            }
            kinds if names.len() > kinds.len() => Err(usage("More entity names specified than entity types")),
            kinds => Ok(Action::DescribeClientEntity(entity(kinds, names))),
        }
    }

    fn alteration(&self, kinds: &[EntityType], names: Vec<Name>) -> Result<Action, Failure> {
        let has_defaults = kinds.iter().any(|kind| kind.has_defaults());
        if !names.iter().any(|name| has_defaults || *name != Name::Default) {
            return Err(usage(without_name(kinds, has_defaults)));
        }

        let changes = self.changes()?;
        if names.len() != kinds.len() {
            return Err(usage("An entity name must be specified for every entity type"));
        }

        match kinds {
            [kind, ..] if !kind.has_quotas() => {
                let name = names.into_iter().next().unwrap_or(Name::Default);
                Ok(Action::Alter { kind: *kind, name, changes })
            }
            _ => Ok(Action::AlterClientEntity { entity: entity(kinds, names), changes }),
        }
    }

    fn check_conflicts(&self) -> Result<(), Failure> {
        let changes = [("add-config", self.add_config.is_some()), ("delete-config", self.delete_config.is_some())];
        if self.describe
            && let Some((other, _)) = changes.into_iter().find(|(_, is_set)| *is_set)
        {
            return Err(usage(format!("Option \"[describe]\" can't be used with option \"[{other}]\"")));
        }
        Ok(())
    }

    /// Returns the entities of the specific flags such as `--topic`, in the order of Kafka's tool.
    fn flags(&self) -> Vec<(EntityType, Name)> {
        let named = [
            (EntityType::Topics, &self.topic),
            (EntityType::Clients, &self.client),
            (EntityType::Users, &self.user),
            (EntityType::Brokers, &self.broker),
            (EntityType::BrokerLoggers, &self.broker_logger),
            (EntityType::Ips, &self.ip),
            (EntityType::ClientMetrics, &self.client_metrics),
            (EntityType::Groups, &self.group),
        ];
        let defaults = [
            (EntityType::Clients, self.client_defaults),
            (EntityType::Users, self.user_defaults),
            (EntityType::Brokers, self.broker_defaults),
            (EntityType::Ips, self.ip_defaults),
        ];
        let named = named.into_iter().filter_map(|(kind, name)| Some((kind, Name::of(name.as_ref()?))));
        let defaults = defaults.into_iter().filter(|(_, is_set)| *is_set);
        named.chain(defaults.map(|(kind, _)| (kind, Name::Default))).collect()
    }

    fn kinds(&self) -> Result<Vec<EntityType>, Failure> {
        let flags = self.flags();
        let named = self.entity_type.iter().map(|name| EntityType::parse(name));
        let kinds = named.chain(flags.iter().map(|(kind, _)| Ok(*kind))).collect::<Result<Vec<_>, _>>()?;

        let duplicate = kinds.iter().enumerate().find(|(index, kind)| kinds.iter().take(*index).any(|it| it == *kind));
        if let Some((_, kind)) = duplicate {
            return Err(usage(format!("Duplicate entity type(s) specified: {}", kind.name())));
        }
        if self.nodes.bootstrap_server.is_empty() && self.nodes.bootstrap_controller.is_empty() {
            return Err(usage("Either --bootstrap-server or --bootstrap-controller must be specified."));
        }

        let can_be_combined = |kind: &EntityType| matches!(kind, EntityType::Users | EntityType::Clients);
        if kinds.is_empty() {
            return Err(usage("At least one entity type must be specified"));
        }
        if kinds.len() > 1 && !kinds.iter().all(can_be_combined) {
            return Err(usage("Only 'users' and 'clients' entity types may be specified together"));
        }

        let has_generic_flags = !self.entity_names.0.is_empty() || !self.entity_type.is_empty();
        if has_generic_flags && !flags.is_empty() {
            return Err(usage(
                "--entity-{type,name,default} should not be used in conjunction with specific entity flags",
            ));
        }
        if self.nodes.is_missing_or_ambiguous() {
            return Err(usage("Only one of --bootstrap-server or --bootstrap-controller can be specified"));
        }
        Ok(kinds)
    }

    /// Returns the names in the order of the entity types.
    fn names(&self) -> Vec<Name> {
        let by_flags = self.flags().into_iter().map(|(_, name)| name);
        self.entity_names.0.iter().cloned().chain(by_flags).collect()
    }

    fn changes(&self) -> Result<Changes, Failure> {
        let mut changes = parse_literals(&self.literal_config)?;
        match (&self.add_config, &self.add_config_file) {
            (Some(_), Some(_)) => {
                return Err(usage("Only one of --add-config or --add-config-file must be specified"));
            }
            (Some(pairs), None) => changes.extend(parse_additions(pairs)?),
            (None, Some(file)) => {
                let properties = read_properties(file)?;
                changes.extend(properties.iter().map(|(key, value)| (key.to_owned(), Some(value.to_owned()))));
            }
            (None, None) if changes.is_empty() && self.delete_config.is_none() => {
                return Err(usage(
                    "At least one of --add-config, --add-config-file, or --delete-config must be specified with --alter",
                ));
            }
            (None, None) => {}
        }
        changes.extend(self.delete_config.iter().flat_map(|keys| parse_deletions(keys)));
        Ok(changes)
    }
}

fn check_broker_ids(kinds: &[EntityType], names: &[Name]) -> Result<(), Failure> {
    let Some(kind) = kinds.iter().find(|kind| kind.has_broker_id()) else { return Ok(()) };
    let kind = kind.name();
    match names.iter().filter_map(Name::named).find(|id| id.parse::<i32>().is_err()) {
        Some(id) => {
            Err(usage(format!("The entity name for {kind} must be a valid integer broker id, but it is: {id}")))
        }
        None => Ok(()),
    }
}

fn listed(kinds: &[EntityType]) -> String {
    kinds.iter().map(|kind| kind.name()).collect::<Vec<_>>().join(",")
}

fn without_name(kinds: &[EntityType], has_defaults: bool) -> String {
    if has_defaults {
        "An entity-name or default entity must be specified with --alter of users, clients, brokers or ips".to_owned()
    } else {
        format!("An entity name must be specified with --alter of {}", listed(kinds))
    }
}

/// Pairs the entity types with the names. Types without a name have `None`.
fn entity(kinds: &[EntityType], names: impl IntoIterator<Item = Name>) -> ClientEntity {
    let names = names.into_iter().map(Some).chain(std::iter::repeat(None));
    kinds.iter().copied().zip(names).collect()
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::super::changes::NOT_A_PAIR;
    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        args: ConfigsArgs,
    }

    fn action(line: &str) -> Result<Action, Failure> {
        let words = ["configs", "--bootstrap-server", "h:1"].into_iter().chain(line.split_whitespace());
        Line::try_parse_from(words).unwrap().args.action()
    }

    fn usage_error(line: &str) -> String {
        match action(line) {
            Err(Failure::Usage(words)) => words,
            other => panic!("{line}: {other:?}"),
        }
    }

    #[test]
    fn invalid_combinations_are_rejected_with_kafkas_messages() {
        for (line, words) in [
            ("--describe --alter --topic t", ONE_ACTION),
            ("--describe", "At least one entity type must be specified"),
            (
                "--describe --topic t --add-config a=b",
                "Option \"[describe]\" can't be used with option \"[add-config]\"",
            ),
            ("--describe --entity-type topics --topic t", "Duplicate entity type(s) specified: topics"),
            ("--describe --topic t --broker 1", "Only 'users' and 'clients' entity types may be specified together"),
            (
                "--alter --topic t --entity-name t --add-config a=b",
                "--entity-{type,name,default} should not be used in conjunction with specific entity flags",
            ),
            ("--describe --broker x", "The entity name for brokers must be a valid integer broker id, but it is: x"),
            (
                "--alter --entity-type groups --add-config a=b",
                "An entity name must be specified with --alter of groups",
            ),
            (
                "--alter --entity-type brokers --add-config a=b",
                "An entity-name or default entity must be specified with --alter of users, clients, brokers or ips",
            ),
            (
                "--alter --topic t",
                "At least one of --add-config, --add-config-file, or --delete-config must be specified with --alter",
            ),
            ("--alter --topic t --add-config a", NOT_A_PAIR),
            (
                "--alter --entity-type topics --entity-default --add-config a=b",
                "An entity name must be specified with --alter of topics",
            ),
            (
                "--alter --entity-type users --entity-name a --entity-name b --add-config a=b",
                "An entity name must be specified for every entity type",
            ),
            (
                "--describe --entity-type users --entity-name a --entity-default",
                "More entity names specified than entity types",
            ),
            ("--describe --ip a --ip-defaults", "Duplicate entity type(s) specified: ips"),
            ("--describe --user a --ip b", "Only 'users' and 'clients' entity types may be specified together"),
            (
                "--describe --entity-type topics --entity-default",
                "--entity-default must not be specified with --describe of topics",
            ),
        ] {
            assert_eq!(usage_error(line), words, "{line}");
        }
    }

    #[test]
    fn an_alteration_sets_and_deletes_configs() {
        let changes = vec![("a".to_owned(), Some("1".to_owned())), ("b".to_owned(), None)];
        let name = Name::Named("t".to_owned());
        let expected = Action::Alter { kind: EntityType::Topics, name, changes };
        assert_eq!(action("--alter --topic t --add-config a=1 --delete-config b,"), Ok(expected));
        let defaults = Action::Describe { kind: EntityType::Brokers, name: Some(Name::Default) };
        assert_eq!(action("--describe --broker-defaults"), Ok(defaults));
    }

    #[test]
    fn names_belong_to_the_entity_types_in_order() {
        let named = |name: &str| Some(Name::of(name));
        let entity = |line: &str| match action(line) {
            Ok(Action::DescribeClientEntity(entity)) => entity,
            other => panic!("{line}: {other:?}"),
        };
        let default_of_users = vec![(EntityType::Users, named("")), (EntityType::Clients, named("c"))];
        for line in [
            "--entity-type users --entity-default --entity-type clients --entity-name c",
            "--entity-default --entity-name c --entity-type users --entity-type clients",
        ] {
            assert_eq!(entity(&format!("--describe {line}")), default_of_users, "{line}");
        }
        let by_flags = vec![(EntityType::Users, named("u")), (EntityType::Clients, named(""))];
        assert_eq!(entity("--describe --client-defaults --user u"), by_flags);
        let of_any_client = vec![(EntityType::Users, named("u")), (EntityType::Clients, None)];
        assert_eq!(entity("--describe --entity-type users --entity-name u --entity-type clients"), of_any_client);
        assert_eq!(entity("--describe --entity-type ips"), [(EntityType::Ips, None)]);
    }
}
