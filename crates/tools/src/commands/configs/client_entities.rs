//! Reads and changes the quotas and credentials of users, clients and IP addresses.

use std::io::Write;
use std::net::ToSocketAddrs;

use client::Cluster;
use host::{OsRandom, Random};
use serde_json::Value;

use super::arguments::Action;
use super::changes::Changes;
use super::credentials::{self, CredentialChange};
use super::entities::{ClientEntity, EntityType, Name};
use super::quotas::{self, ClientEntityChange};
use super::{Output, describe::completed};
use crate::scripts::is_called_as_script;
use crate::terminal::failure::{Failure, say};

/// The bytes of a salt. Kafka's tool uses 130 random bits, this is more.
const SALT_BYTES: usize = 20;

/// Rejects a name that is neither an IP address nor a host name with an address.
pub fn check_addresses(action: &Action) -> Result<(), Failure> {
    let (Action::DescribeClientEntity(entity) | Action::AlterClientEntity { entity, .. }) = action else {
        return Ok(());
    };
    let addresses = entity.iter().filter(|(kind, _)| *kind == EntityType::Ips);
    let mut named = addresses.filter_map(|(_, name)| name.as_ref()?.named());
    match named.find(|name| (*name, 0).to_socket_addrs().is_err()) {
        Some(name) => Err(Failure::Usage(format!(
            "The entity name for ips must be a valid IP or resolvable host, but it is: {name}"
        ))),
        None => Ok(()),
    }
}

/// Prints the quotas of the entities. For users without a client, it also prints their credentials.
pub async fn describe(
    cluster: &mut Cluster,
    entity: &ClientEntity,
    output: Output,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let mut quotas = cluster.describe_client_quotas(&quotas::filter(entity)).await?;
    quotas::sort(&mut quotas);
    let users = match &entity[..] {
        [(EntityType::Users, None)] => cluster.describe_scram_users(None).await?,
        [(EntityType::Users, Some(Name::Named(name)))] => {
            cluster.describe_scram_users(Some(std::slice::from_ref(name))).await?
        }
        _ => Vec::new(),
    };

    match output {
        Output::Text => {
            for line in quotas.iter().map(quotas::text).chain(users.iter().map(credentials::text)) {
                write!(out, "{line}")?;
            }
            Ok(())
        }
        Output::Json => {
            let rows = quotas.iter().map(quotas::json).chain(users.iter().map(credentials::json));
            Ok(writeln!(out, "{}", rows.collect::<Value>())?)
        }
    }
}

/// Changes quotas or credentials and prints a confirmation.
pub async fn alter(
    cluster: &mut Cluster,
    entity: &ClientEntity,
    changes: &Changes,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let [(kind, Some(name)), ..] = &entity[..] else { return Ok(()) };
    match quotas::change(entity, changes)? {
        ClientEntityChange::Quotas(changes) if changes.is_empty() => {}
        ClientEntityChange::Quotas(changes) => {
            let known = cluster.describe_client_quotas(&quotas::filter(entity)).await?;
            quotas::check_set(&changes, &known)?;
            let entity = quotas::entity(entity);
            cluster.alter_client_quotas(&entity, &changes, false).await?;
            if !is_called_as_script() {
                for warning in admin::access::quotas::warnings(cluster, &entity, &changes, None).await {
                    say(format_args!("WARNING: {warning}"));
                }
            }
        }
        ClientEntityChange::Credentials(changes) => {
            let changes = changes.iter().map(salted).collect::<Result<Vec<_>, _>>()?;
            cluster.alter_scram_user(name.named().unwrap_or_default(), &changes).await?;
        }
    }
    Ok(writeln!(out, "{}", completed(*kind, name))?)
}

fn salted(change: &CredentialChange) -> Result<client::ScramChange, Failure> {
    let mut salt = [0; SALT_BYTES];
    OsRandom.fill(&mut salt);
    credentials::salted(change, &salt)
}
