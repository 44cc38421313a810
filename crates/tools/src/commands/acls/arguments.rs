//! The flags of `yeoul acls`, and the ACLs that they describe. The messages are those of `kafka-acls`.

use std::collections::BTreeSet;

use authorizer::{Operation, PatternType, Permission, ResourceType, WILDCARD};
use clap::{Args, ValueEnum};

use super::entries::{Acls, Entry, Pattern};
use crate::commands::HELP;
use crate::connection::Nodes;
use crate::terminal::failure::Failure;
use crate::terminal::table::Form;

const EXAMPLES: &str = "\
  yeoul acls --add --allow-principal User:shop --producer --topic orders
  yeoul acls --add --allow-principal User:billing --consumer --topic orders --group billing
  yeoul acls --add --deny-principal 'User:*' --deny-host 10.9.0.0/16 --topic shop. --resource-pattern-type prefixed
  yeoul acls --list --topic orders --resource-pattern-type match
  yeoul acls --remove --allow-principal User:shop --operation Create --topic orders";

const RESOURCES: &str = "Resources";
const PERMISSIONS: &str = "Permissions";

/// The arguments of `acls`.
#[derive(Args, Debug, Default)]
#[command(help_template = HELP, before_help = EXAMPLES)]
pub struct AclsArgs {
    #[command(flatten)]
    pub(crate) nodes: Nodes,
    /// Add ACLs
    #[arg(long)]
    pub add: bool,
    /// Remove ACLs; without a principal, all ACLs of the resources
    #[arg(long)]
    pub remove: bool,
    /// List the ACLs of the resources, or all ACLs
    #[arg(long)]
    pub list: bool,
    /// List only the ACLs of this principal
    #[arg(long, value_name = "TYPE:NAME")]
    pub principal: Vec<String>,
    /// Remove ACLs without a question, or add a denial that matches nothing
    #[arg(long)]
    pub force: bool,
    /// A topic, or '*' for all topics
    #[arg(long, value_name = "NAME", help_heading = RESOURCES)]
    topic: Vec<String>,
    /// A group, or '*' for all groups
    #[arg(long, value_name = "NAME", help_heading = RESOURCES)]
    group: Vec<String>,
    /// The cluster
    #[arg(long, help_heading = RESOURCES)]
    cluster: bool,
    /// A transactional id, or '*' for all ids
    #[arg(long, value_name = "ID", help_heading = RESOURCES)]
    transactional_id: Vec<String>,
    /// A delegation token, or '*' for all tokens
    #[arg(long, value_name = "ID", help_heading = RESOURCES)]
    delegation_token: Vec<String>,
    /// The owner of delegation tokens, for the operations CreateTokens and DescribeTokens
    #[arg(long, value_name = "TYPE:NAME", help_heading = RESOURCES)]
    user_principal: Vec<String>,
    /// How the names select ACLs
    #[arg(long, value_enum, ignore_case = true, value_name = "TYPE", default_value_t, help_heading = RESOURCES)]
    resource_pattern_type: Selection,
    /// Allow the operations for this principal: User:NAME, Group:NAME or 'User:*'
    #[arg(long, value_name = "TYPE:NAME", help_heading = PERMISSIONS)]
    allow_principal: Vec<String>,
    /// Deny the operations for this principal, even if another ACL allows them
    #[arg(long, value_name = "TYPE:NAME", help_heading = PERMISSIONS)]
    deny_principal: Vec<String>,
    /// IP address or CIDR range for --allow-principal [default: *]
    #[arg(long, value_name = "HOST", help_heading = PERMISSIONS)]
    allow_host: Vec<String>,
    /// IP address or CIDR range for --deny-principal [default: *]
    #[arg(long, value_name = "HOST", help_heading = PERMISSIONS)]
    deny_host: Vec<String>,
    /// Read, Write, Create, Delete, Alter, Describe, ClusterAction, DescribeConfigs, AlterConfigs, IdempotentWrite,
    /// CreateTokens, DescribeTokens, TwoPhaseCommit or All [default: All]
    #[arg(long, value_name = "NAME", help_heading = PERMISSIONS)]
    operation: Vec<String>,
    /// Write, Describe and Create on the topics; Write and Describe on the transactional ids
    #[arg(long, help_heading = PERMISSIONS)]
    producer: bool,
    /// With --producer, also IdempotentWrite on the cluster
    #[arg(long, help_heading = PERMISSIONS)]
    idempotent: bool,
    /// Read and Describe on the topics; Read on the groups
    #[arg(long, help_heading = PERMISSIONS)]
    consumer: bool,
    #[command(flatten)]
    pub form: Form,
}

#[derive(Clone, Copy, Debug, Default, ValueEnum)]
enum Selection {
    /// The ACLs for exactly this name
    #[default]
    Literal,
    /// The ACLs for all names with this prefix
    Prefixed,
    /// Both kinds; not for --add
    Any,
    /// All ACLs that apply to this name, also through a prefix or '*'; not for --add
    Match,
}

fn usage<T>(words: impl Into<String>) -> Result<T, Failure> {
    Err(Failure::Usage(words.into()))
}

impl AclsArgs {
    /// Rejects invalid combinations of flags.
    pub fn check(&self) -> Result<(), Failure> {
        let has_server = !self.nodes.bootstrap_server.is_empty();
        let has_controller = !self.nodes.bootstrap_controller.is_empty();
        if has_server && has_controller {
            return usage("Only one of --bootstrap-server or --bootstrap-controller must be specified");
        }
        if !has_server && !has_controller {
            return usage("One of --bootstrap-server or --bootstrap-controller must be specified");
        }

        if [self.add, self.remove, self.list].into_iter().filter(|is_set| *is_set).count() != 1 {
            return usage("Command must include exactly one action: --list, --add, --remove. ");
        }
        if let Some(conflict) = self.conflict() {
            return usage(conflict);
        }
        if !self.principal.is_empty() && !self.list {
            return usage("The --principal option is only available if --list is set");
        }

        if self.producer && self.topic.is_empty() {
            return usage("With --producer you must specify a --topic");
        }
        if self.idempotent && !self.producer {
            return usage("The --idempotent option is only available if --producer is set");
        }
        let is_more_than_consumer = !self.producer && (self.cluster || !self.transactional_id.is_empty());
        if self.consumer && (self.topic.is_empty() || self.group.is_empty() || is_more_than_consumer) {
            return usage(
                "With --consumer you must specify a --topic and a --group and no --cluster or --transactional-id option should be specified.",
            );
        }

        self.check_principals()
    }

    /// Returns the message for the first two flags that exclude each other.
    fn conflict(&self) -> Option<String> {
        let has = |flag: &'static str, values: &[String]| (flag, !values.is_empty());
        let producer = ("producer", self.producer);
        let consumer = ("consumer", self.consumer);
        let deny_host = has("deny-host", &self.deny_host);
        let deny_principal = has("deny-principal", &self.deny_principal);
        let allow_host = has("allow-host", &self.allow_host);
        let allow_principal = has("allow-principal", &self.allow_principal);

        let of_list = [producer, consumer, allow_host, allow_principal, deny_host, deny_principal];
        let of_role = [has("operation", &self.operation), deny_principal, deny_host];
        let rules = [(("list", self.list), &of_list[..]), (producer, &of_role), (consumer, &of_role)];

        for ((flag, is_set), others) in rules {
            if is_set && let Some((other, _)) = others.iter().find(|(_, is_also_set)| *is_also_set) {
                return Some(format!("Option \"[{flag}]\" can't be used with option \"[{other}]\""));
            }
        }
        None
    }

    fn check_principals(&self) -> Result<(), Failure> {
        let mut all = [&self.principal, &self.allow_principal, &self.deny_principal].into_iter().flatten();
        let Some(name) = all.find(|name| !name.contains(':')) else { return Ok(()) };
        usage(format!(
            "expected a string in format principalType:principalName but got {name}\nhint: write User:{name}"
        ))
    }

    /// Returns the resource patterns on the command line.
    pub fn patterns(&self) -> BTreeSet<Pattern> {
        let named = [
            (ResourceType::Topic, &self.topic),
            (ResourceType::Group, &self.group),
            (ResourceType::TransactionalId, &self.transactional_id),
            (ResourceType::DelegationToken, &self.delegation_token),
            (ResourceType::User, &self.user_principal),
        ];

        let pattern = |resource, name: &str| {
            let name = if resource == ResourceType::TransactionalId { name } else { name.trim() };
            Pattern { resource, name: name.to_owned(), pattern: self.pattern_type() }
        };
        let named =
            named.into_iter().flat_map(|(resource, names)| names.iter().map(move |name| pattern(resource, name)));

        let has_cluster = self.idempotent || (self.cluster && self.pattern_type() == PatternType::Literal);
        named.chain(has_cluster.then(Pattern::cluster)).collect()
    }

    fn pattern_type(&self) -> PatternType {
        match self.resource_pattern_type {
            Selection::Literal => PatternType::Literal,
            Selection::Prefixed => PatternType::Prefixed,
            Selection::Any => PatternType::Any,
            Selection::Match => PatternType::Match,
        }
    }

    /// Returns the ACLs to add.
    pub fn additions(&self) -> Result<Acls, Failure> {
        if let pattern @ (PatternType::Any | PatternType::Match) = self.pattern_type() {
            return usage(format!("A '--resource-pattern-type' value of '{pattern}' is not valid when adding acls."));
        }

        let acls = self.acls()?;
        if acls.values().any(BTreeSet::is_empty) {
            return usage("You must specify one of: --allow-principal, --deny-principal when trying to add ACLs.");
        }
        Ok(acls)
    }

    /// Returns the ACLs on the command line. Without a principal, the patterns have no entries.
    pub fn acls(&self) -> Result<Acls, Failure> {
        let patterns = self.patterns();
        if patterns.is_empty() {
            return usage(
                "You must provide at least one resource: --topic <topic> or --cluster or --group <group> or --delegation-token <Delegation Token ID>",
            );
        }

        let mut acls = Acls::new();
        for pattern in patterns {
            let operations = self.operations(pattern.resource);
            if operations.is_empty() {
                continue;
            }
            let entries = supported(pattern.resource, self.entries(&operations))?;
            acls.insert(pattern, entries);
        }
        Ok(acls)
    }

    /// Returns the operations for a resource type.
    /// They are empty if `--producer` and `--consumer` do not concern the type.
    fn operations(&self, resource: ResourceType) -> Vec<Operation> {
        use Operation::*;
        if !self.producer && !self.consumer {
            return if self.operation.is_empty() {
                vec![All]
            } else {
                self.operation.iter().map(|name| operation(name)).collect()
            };
        }

        let roles: [(bool, ResourceType, &[Operation]); 5] = [
            (self.producer, ResourceType::Topic, &[Write, Describe, Create]),
            (self.producer, ResourceType::TransactionalId, &[Write, Describe]),
            (self.idempotent, ResourceType::Cluster, &[IdempotentWrite]),
            (self.consumer, ResourceType::Topic, &[Read, Describe]),
            (self.consumer, ResourceType::Group, &[Read]),
        ];
        roles
            .iter()
            .filter(|(is_set, of, _)| *is_set && *of == resource)
            .flat_map(|(.., operations)| *operations)
            .copied()
            .collect()
    }

    fn entries(&self, operations: &[Operation]) -> BTreeSet<Entry> {
        let allowed = entries(Permission::Allow, &self.allow_principal, &self.allow_host, operations);
        let denied = entries(Permission::Deny, &self.deny_principal, &self.deny_host, operations);
        allowed.into_iter().chain(denied).collect()
    }
}

/// Returns an entry for each combination of a principal, a host and an operation.
fn entries(permission: Permission, principals: &[String], hosts: &[String], operations: &[Operation]) -> Vec<Entry> {
    let hosts: Vec<&str> =
        if hosts.is_empty() { vec![WILDCARD] } else { hosts.iter().map(|host| host.trim()).collect() };
    let clients = principals.iter().flat_map(|principal| hosts.iter().map(move |host| (principal.trim(), *host)));
    let of_client = |(principal, host): (&str, &str)| {
        let entry =
            |&operation| Entry { principal: principal.to_owned(), host: host.to_owned(), operation, permission };
        operations.iter().map(entry).collect::<Vec<_>>()
    };
    clients.flat_map(of_client).collect()
}

/// Accepts `DescribeConfigs` and `DESCRIBE_CONFIGS` in any case.
fn operation(name: &str) -> Operation {
    let is_named = |operation: &Operation| format!("{operation:?}").eq_ignore_ascii_case(&name.trim().replace('_', ""));
    Operation::VALUES.iter().copied().find(is_named).unwrap_or(Operation::Unknown)
}

fn supported(resource: ResourceType, entries: BTreeSet<Entry>) -> Result<BTreeSet<Entry>, Failure> {
    let valid = [resource.operations(), &[Operation::All]].concat();
    if entries.iter().all(|entry| valid.contains(&entry.operation)) {
        return Ok(entries);
    }
    let names: Vec<&str> = valid.iter().map(|operation| operation.name()).collect();
    usage(format!("ResourceType {resource} only supports operations [{}]", names.join(", ")))
}
