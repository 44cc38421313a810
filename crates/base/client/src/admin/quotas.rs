//! Quotas for users, clients and IP addresses (KIP-546).

use protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use protocol::messages::describe_client_quotas_request::ComponentData;
use protocol::messages::describe_client_quotas_response::EntryData as QuotaEntry;
use protocol::messages::{AlterClientQuotasRequest, DescribeClientQuotasRequest};

use crate::cluster::Cluster;
use crate::error::{ClientError, check};

/// The match types of DescribeClientQuotas.
const EXACT: i8 = 0;
const DEFAULT: i8 = 1;
const ANY: i8 = 2;

/// The type of an entity that can have quotas.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum QuotaEntityType {
    /// A user, by the name of the principal.
    User,
    /// A client, by `client.id`.
    ClientId,
    /// An IP address, as text.
    Ip,
}

impl QuotaEntityType {
    /// Its name in requests.
    pub fn name(self) -> &'static str {
        match self {
            QuotaEntityType::User => "user",
            QuotaEntityType::ClientId => "client-id",
            QuotaEntityType::Ip => "ip",
        }
    }

    /// The reverse of [`name`](Self::name).
    pub fn parse(name: &str) -> Option<QuotaEntityType> {
        let known = [QuotaEntityType::User, QuotaEntityType::ClientId, QuotaEntityType::Ip];
        known.into_iter().find(|kind| kind.name() == name)
    }
}

/// Which entities of a type to describe.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum QuotaMatch {
    /// The entity of this name.
    Named(String),
    /// The default entity.
    Default,
    /// All entities, including the default.
    Any,
}

/// An entity with quotas: a name for each type. `None` stands for the default entity.
pub type QuotaEntity = Vec<(QuotaEntityType, Option<String>)>;

/// The quotas of an entity, in the order of the response.
#[derive(Clone, Debug, PartialEq)]
pub struct DescribedQuotas {
    /// The entity.
    pub entity: QuotaEntity,
    /// Quotas by key, for example `producer_byte_rate`.
    pub values: Vec<(String, f64)>,
}

impl Cluster {
    /// Returns the quotas of all entities that have exactly these types and match all conditions.
    ///
    /// # Errors
    /// INVALID_REQUEST if a type occurs twice, or an IP address is combined with another type.
    pub async fn describe_client_quotas(
        &mut self,
        of: &[(QuotaEntityType, QuotaMatch)],
    ) -> Result<Vec<DescribedQuotas>, ClientError> {
        let request = DescribeClientQuotasRequest { components: of.iter().map(component).collect(), strict: true };
        let response = self.call_any(&request).await?;
        check(response.error_code, response.error_message.as_deref())?;
        Ok(response.entries.unwrap_or_default().into_iter().map(described).collect())
    }

    /// Sets the quotas that have a value and removes the others. With `validate_only`, it only checks that.
    ///
    /// # Errors
    /// INVALID_REQUEST for an invalid entity, a key that it cannot have, or an invalid value. No quota changes then.
    pub async fn alter_client_quotas(
        &mut self,
        entity: &QuotaEntity,
        changes: &[(String, Option<f64>)],
        validate_only: bool,
    ) -> Result<(), ClientError> {
        let data = |(kind, name): &(QuotaEntityType, Option<String>)| EntityData {
            entity_type: kind.name().to_owned(),
            entity_name: name.clone(),
        };
        let change = |(key, value): &(String, Option<f64>)| OpData {
            key: key.clone(),
            value: value.unwrap_or(0.0),
            remove: value.is_none(),
        };
        let entry = EntryData { entity: entity.iter().map(data).collect(), ops: changes.iter().map(change).collect() };
        let request = AlterClientQuotasRequest { entries: vec![entry], validate_only };

        let entries = self.call_controller(&request).await?.entries;
        for entry in &entries {
            check(entry.error_code, entry.error_message.as_deref())?;
        }
        Ok(())
    }
}

fn component((kind, wanted): &(QuotaEntityType, QuotaMatch)) -> ComponentData {
    let (match_type, r#match) = match wanted {
        QuotaMatch::Named(name) => (EXACT, Some(name.clone())),
        QuotaMatch::Default => (DEFAULT, None),
        QuotaMatch::Any => (ANY, None),
    };
    ComponentData { entity_type: kind.name().to_owned(), match_type, r#match }
}

/// Ignores entity types that this client does not know: it never requests them.
fn described(entry: QuotaEntry) -> DescribedQuotas {
    let known = entry
        .entity
        .into_iter()
        .filter_map(|data| Some((QuotaEntityType::parse(&data.entity_type)?, data.entity_name)));
    DescribedQuotas {
        entity: known.collect(),
        values: entry.values.into_iter().map(|value| (value.key, value.value)).collect(),
    }
}
