//! The client that has chosen the dead letter topic of a group (`yeoul.share.letters.author`).
//!
//! A group can subscribe to further topics at any time. So the broker checks that client's permissions again before
//! each letter. Otherwise, the letters could show it the records of a topic that it may not read.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use authorizer::checks::{produce, share_fetch};
use config::keys::group::YEOUL_SHARE_LETTERS_AUTHOR;
use metadata::Image;
use protocol::{ApiKey, Principal, UserGroups};
use serde::{Deserialize, Serialize};

use super::topic::{self, TopicError};
use crate::coordinators::share::deliveries::Deliveries;
use crate::network::{Identity, Peer};
use crate::security::access::Access;

/// All that the ACLs can know about a client. The setting has it as JSON.
#[derive(Serialize, Deserialize)]
struct Author {
    kind: String,
    name: String,
    host: IpAddr,
    groups: Option<Vec<String>>,
}

/// Returns the value of the setting for a client.
pub(crate) fn encode(client: &Peer) -> String {
    let author = Author {
        kind: client.identity.principal.kind().to_owned(),
        name: client.identity.principal.name().to_owned(),
        host: client.address.ip().to_canonical(),
        groups: client.identity.groups().map(|groups| groups.names().map(str::to_owned).collect()),
    };
    serde_json::to_string(&author).expect("texts and an address have a form in JSON")
}

fn decode(text: &str) -> Option<Peer> {
    let Author { kind, name, host, groups } = serde_json::from_str(text).ok()?;
    let groups = match groups {
        Some(names) => Some(Arc::new(UserGroups::new(&names)?)),
        None => None,
    };
    let identity = Identity::new(Principal::new(&kind, &name), groups, false);
    Some(Peer::without_connection(SocketAddr::new(host, 0), 0, identity))
}

/// Checks that the author may read the source, and write the letters. An administrator's choice has no author.
pub(super) fn check(deliveries: &Deliveries, image: &Image, group_id: &str, source: &str) -> Result<(), TopicError> {
    let author = image.configs.of_group(group_id).text(YEOUL_SHARE_LETTERS_AUTHOR).unwrap_or_default();
    let Some(target) = topic::name(image, group_id) else { return Ok(()) };
    if author.is_empty() {
        return Ok(());
    }

    let is_allowed = |client: Peer| {
        let authorizer = deliveries.authorizer.as_ref();
        let access = Access::of(&deliveries.node, authorizer, &Arc::new(client), ApiKey::PRODUCE);
        access.allows(share_fetch::TOPIC, source) && access.allows(produce::TOPIC, target)
    };
    if decode(author).is_some_and(is_allowed) { Ok(()) } else { Err(TopicError::Forbidden(target.to_owned())) }
}
