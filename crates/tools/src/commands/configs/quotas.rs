//! Quotas of users, clients and IP addresses. Pure.

use client::{DescribedQuotas, QuotaEntity, QuotaEntityType, QuotaMatch};
use protocol::scram::ScramMechanism;
use serde_json::{Map, Value, json};

use super::changes::Changes;
use super::credentials::{CredentialChange, parse_password};
use super::entities::{ClientEntity, EntityType, Name};
use crate::java::double::{format_double, parse_double};
use crate::java::order::{DEFAULT_CAPACITY, name_hash, sort_as_java_map};
use crate::terminal::failure::Failure;

/// The quotas of users and clients.
const CLIENT_QUOTAS: [&str; 4] =
    ["producer_byte_rate", "consumer_byte_rate", "request_percentage", "controller_mutation_rate"];
const IP_QUOTAS: [&str; 1] = ["connection_creation_rate"];

/// A change of quotas or of credentials. One request cannot change both.
#[derive(Clone, Debug, PartialEq)]
pub enum ClientEntityChange {
    /// Quotas: a value sets a quota, `None` removes it.
    Quotas(Vec<(String, Option<f64>)>),
    /// Credentials of a single user.
    Credentials(Vec<CredentialChange>),
}

fn usage<T>(words: impl Into<String>) -> Result<T, Failure> {
    Err(Failure::Usage(words.into()))
}

/// Converts config changes. Rejects unknown configs with Kafka's messages.
pub fn change(entity: &ClientEntity, changes: &Changes) -> Result<ClientEntityChange, Failure> {
    let is_user = matches!(entity[..], [(EntityType::Users, _)]);
    let of = |keys: &[&str], key: &str| keys.contains(&key);
    let is_credential = |key: &str| is_user && ScramMechanism::from_name(key).is_some();
    match entity.first() {
        Some((EntityType::Ips, _)) => check_ip_configs(changes, |key| of(&IP_QUOTAS, key))?,
        _ => check_client_configs(changes, is_user, |key| is_credential(key) || of(&CLIENT_QUOTAS, key))?,
    }

    let credentials = changes.iter().filter(|(key, _)| is_credential(key)).count();
    if credentials > 0 && entity.iter().any(|(_, name)| *name == Some(Name::Default)) {
        return usage(
            "The use of --entity-default or --user-defaults is not allowed with User SCRAM Credentials using \
             --bootstrap-server.",
        );
    }

    match credentials {
        0 => changes.iter().map(quota).collect::<Result<_, _>>().map(ClientEntityChange::Quotas),
        all if all == changes.len() => {
            changes.iter().filter_map(credential).collect::<Result<_, _>>().map(ClientEntityChange::Credentials)
        }
        _ => usage(
            "Cannot alter both quota and SCRAM credential configs simultaneously for 'users' using --bootstrap-server.",
        ),
    }
}

fn quota((key, value): &(String, Option<String>)) -> Result<(String, Option<f64>), Failure> {
    let Some(text) = value else { return Ok((key.clone(), None)) };
    match parse_double(text) {
        Some(number) => Ok((key.clone(), Some(number))),
        None => usage(format!("Cannot parse quota configuration value for {key}: {text}")),
    }
}

fn credential((key, value): &(String, Option<String>)) -> Option<Result<CredentialChange, Failure>> {
    let mechanism = ScramMechanism::from_name(key)?;
    let password = value.as_ref().map(|text| parse_password(mechanism, text)).transpose();
    Some(password.map(|password| (mechanism, password)))
}

/// Returns the unknown keys to set and the unknown keys to delete, in the order of Kafka's tool.
fn unknown_keys(changes: &Changes, is_known: impl Fn(&str) -> bool) -> (Vec<&str>, Vec<&str>) {
    let unknown = || changes.iter().filter(|(key, _)| !is_known(key));
    let mut set: Vec<&str> = unknown().filter(|(_, value)| value.is_some()).map(|(key, _)| &**key).collect();
    sort_as_java_map(&mut set, DEFAULT_CAPACITY, |key| name_hash(key));
    (set, unknown().filter(|(_, value)| value.is_none()).map(|(key, _)| &**key).collect())
}

fn check_client_configs(changes: &Changes, is_user: bool, is_known: impl Fn(&str) -> bool) -> Result<(), Failure> {
    let (mut set, mut deleted) = unknown_keys(changes, is_known);
    let (kinds, entities) = if is_user { ("quota and SCRAM credential", "users") } else { ("quota", "clients") };
    // Unknown configs come before credentials.
    set.sort_by_key(|key| ScramMechanism::from_name(key).is_some());
    deleted.sort_by_key(|key| ScramMechanism::from_name(key).is_some());

    for (keys, done) in [(set, "added"), (deleted, "deleted")] {
        if !keys.is_empty() {
            let keys = keys.join(",");
            return usage(format!(
                "Only {kinds} configs can be {done} for '{entities}' using --bootstrap-server. Unexpected config names: \
                 {keys}"
            ));
        }
    }
    Ok(())
}

fn check_ip_configs(changes: &Changes, is_known: impl Fn(&str) -> bool) -> Result<(), Failure> {
    let (set, deleted) = unknown_keys(changes, is_known);
    let unknown = [set, deleted].concat();
    if unknown.is_empty() {
        return Ok(());
    }
    usage(format!(
        "Only connection quota configs can be added for 'ips' using --bootstrap-server. Unexpected config names: {}",
        unknown.join(", ")
    ))
}

/// Rejects the removal of quotas that are not set.
pub fn check_set(changes: &[(String, Option<f64>)], quotas: &[DescribedQuotas]) -> Result<(), Failure> {
    let is_set = |key: &String| quotas.iter().any(|of| of.values.iter().any(|(known, _)| known == key));
    let unset = changes.iter().filter(|(key, value)| value.is_none() && !is_set(key));
    let unset: Vec<&str> = unset.map(|(key, _)| &**key).collect();
    if unset.is_empty() {
        return Ok(());
    }
    usage(format!("Invalid config(s): {}", unset.join(",")))
}

fn kind(kind: EntityType) -> QuotaEntityType {
    match kind {
        EntityType::Clients => QuotaEntityType::ClientId,
        EntityType::Ips => QuotaEntityType::Ip,
        _ => QuotaEntityType::User,
    }
}

/// Returns the filter for a request of quotas.
pub fn filter(entity: &ClientEntity) -> Vec<(QuotaEntityType, QuotaMatch)> {
    let matched = |name: &Option<Name>| match name {
        Some(Name::Named(name)) => QuotaMatch::Named(name.clone()),
        Some(Name::Default) => QuotaMatch::Default,
        None => QuotaMatch::Any,
    };
    entity.iter().map(|(of, name)| (kind(*of), matched(name))).collect()
}

/// Returns the entity for a request that changes quotas.
pub fn entity(entity: &ClientEntity) -> QuotaEntity {
    let named = |name: &Option<Name>| name.as_ref().and_then(Name::named).map(str::to_owned);
    entity.iter().map(|(of, name)| (kind(*of), named(name))).collect()
}

/// Sorts the entities and their quotas in the order of Kafka's tool.
pub fn sort(quotas: &mut [DescribedQuotas]) {
    let entities = quotas.len();
    sort_as_java_map(quotas, entities, |of| entity_hash(&of.entity));
    for of in quotas {
        let values = of.values.len();
        sort_as_java_map(&mut of.values, values, |(key, _)| name_hash(key));
    }
}

/// Returns the hash of Kafka's `ClientQuotaEntity`, which contains a map.
fn entity_hash(entity: &QuotaEntity) -> u32 {
    let part = |(kind, name): &(QuotaEntityType, Option<String>)| {
        name_hash(kind.name()) ^ name.as_deref().map_or(0, name_hash)
    };
    entity.iter().map(part).fold(31, u32::wrapping_add)
}

/// Formats the quotas of an entity as a line.
pub fn text(quotas: &DescribedQuotas) -> String {
    let mut entity: Vec<_> = quotas.entity.iter().collect();
    entity.sort_by_key(|(kind, _)| *kind);
    let part = |(kind, name): &&(QuotaEntityType, Option<String>)| {
        let word = if *kind == QuotaEntityType::User { "user-principal" } else { kind.name() };
        name.as_ref().map_or_else(|| format!("the default {word}"), |name| format!("{word} '{name}'"))
    };
    let entity: Vec<String> = entity.iter().map(part).collect();

    let value = |(key, value): &(String, f64)| format!("{key}={}", format_double(*value));
    let values: Vec<String> = quotas.values.iter().map(value).collect();
    format!("Quota configs for {} are {}\n", entity.join(", "), values.join(", "))
}

/// Returns the quotas of an entity as JSON. The default entity has the name null.
pub fn json(quotas: &DescribedQuotas) -> Value {
    let part = |(kind, name): &(QuotaEntityType, Option<String>)| (kind.name().to_owned(), json!(name));
    let entity: Map<String, Value> = quotas.entity.iter().map(part).collect();
    let value = |(key, value): &(String, f64)| (key.clone(), json!(value));
    let values: Map<String, Value> = quotas.values.iter().map(value).collect();
    json!({"entity": entity, "quotas": values})
}

#[cfg(test)]
mod tests {
    use super::super::changes::{parse_additions, parse_deletions};
    use super::*;

    fn entity(kind: EntityType, name: &str) -> (EntityType, Option<Name>) {
        (kind, Some(Name::of(name)))
    }

    fn usage_error(entity: &ClientEntity, set: &str, deleted: &str) -> String {
        let set_to = if set.is_empty() { Vec::new() } else { parse_additions(set).unwrap() };
        let changes = [set_to, parse_deletions(deleted)].concat();
        match change(entity, &changes) {
            Err(Failure::Usage(words)) => words,
            other => panic!("{set} {deleted}: {other:?}"),
        }
    }

    #[test]
    fn unknown_configs_are_rejected_with_kafkas_messages() {
        let user = vec![entity(EntityType::Users, "a")];
        let client = vec![entity(EntityType::Clients, "a")];
        let ip = vec![entity(EntityType::Ips, "::1")];
        let only = |words: &str| format!("Only {words}");
        assert_eq!(
            usage_error(&user, "nope=1,b=2", ""),
            only(
                "quota and SCRAM credential configs can be added for 'users' using --bootstrap-server. \
                  Unexpected config names: b,nope"
            )
        );
        assert_eq!(
            usage_error(&client, "", "aa,SCRAM-SHA-256,zz"),
            only(
                "quota configs can be deleted for 'clients' using --bootstrap-server. \
                  Unexpected config names: aa,zz,SCRAM-SHA-256"
            )
        );
        assert_eq!(
            usage_error(&ip, "a=1,b=2,connection_creation_rate=1", "c"),
            only(
                "connection quota configs can be added for 'ips' using --bootstrap-server. \
                  Unexpected config names: a, b, c"
            )
        );
        let word = "SCRAM-SHA-256=[password=x]";
        assert!(usage_error(&vec![entity(EntityType::Users, "")], word, "").starts_with("The use of --entity-default"));
        assert!(usage_error(&user, word, "producer_byte_rate").starts_with("Cannot alter both quota and SCRAM"));
        let rate = "Cannot parse quota configuration value for producer_byte_rate: x";
        assert_eq!(usage_error(&user, "producer_byte_rate=x", ""), rate);
    }

    #[test]
    fn a_user_has_quotas_and_credentials_but_a_client_of_a_user_only_quotas() {
        let user = vec![entity(EntityType::Users, "a")];
        let rate = parse_additions("producer_byte_rate=1e3").unwrap();
        let expected = ClientEntityChange::Quotas(vec![("producer_byte_rate".to_owned(), Some(1000.0))]);
        assert_eq!(change(&user, &rate), Ok(expected));
        let removed = change(&user, &parse_deletions("SCRAM-SHA-512"));
        assert_eq!(removed, Ok(ClientEntityChange::Credentials(vec![(ScramMechanism::Sha512, None)])));
        let both = vec![entity(EntityType::Users, "a"), entity(EntityType::Clients, "c")];
        assert!(change(&both, &parse_deletions("SCRAM-SHA-512")).is_err());
    }

    #[test]
    fn a_quota_that_is_not_set_cannot_be_removed() {
        let quotas = DescribedQuotas { entity: Vec::new(), values: vec![("a".to_owned(), 1.0)] };
        let quotas = [quotas];
        let change = |key: &str| (key.to_owned(), None);
        assert_eq!(check_set(&[change("a"), ("c".to_owned(), Some(1.0))], &quotas), Ok(()));
        let result = check_set(&[change("b"), change("a"), change("c")], &quotas);
        assert_eq!(result, Err(Failure::Usage("Invalid config(s): b,c".to_owned())));
    }

    #[test]
    fn entities_have_the_order_of_apache_kafka() {
        // The output of `kafka-configs` in Kafka 4.3.1.
        let of = |user: Option<&str>, client: Option<&str>| {
            let name = |name: Option<&str>| name.map(str::to_owned);
            let entity = vec![(QuotaEntityType::ClientId, name(client)), (QuotaEntityType::User, name(user))];
            DescribedQuotas { entity, values: vec![("request_percentage".to_owned(), 9.0)] }
        };
        let mut quotas = [of(Some("alice"), None), of(None, Some("x")), of(None, None), of(Some("bob"), None)];
        sort(&mut quotas);
        let lines: Vec<String> = quotas.iter().map(text).collect();
        let expected = [
            "user-principal 'bob', the default client-id",
            "user-principal 'alice', the default client-id",
            "the default user-principal, client-id 'x'",
            "the default user-principal, the default client-id",
        ];
        let expected = expected.map(|entity| format!("Quota configs for {entity} are request_percentage=9.0\n"));
        assert_eq!(lines, expected);
        assert_eq!(json(&quotas[2])["entity"], json!({"user": null, "client-id": "x"}));
    }
}
