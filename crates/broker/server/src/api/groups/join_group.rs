//! JoinGroup (KIP-62, KIP-345, KIP-394, KIP-559, KIP-800): the response is sent when all members of the next generation
//! have joined.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use coordinator::{Caller, Reply, Request, client_host};
use host::Random;
use protocol::ErrorCode;
use protocol::messages::{JoinGroupRequest, JoinGroupResponse};

use crate::Broker;
use crate::api::{Call, Handle};
use crate::coordinators::shell::error_code_of;
use crate::monitoring::changes;
use crate::network::Started;

/// The default client ids of Java's admin client, of Yeoul's commands and of the console.
const ADMIN_CLIENT_IDS: [&str; 3] = ["adminclient-", "yeoul-admin", crate::monitoring::inspection::CLIENT_ID];

impl Handle for JoinGroupRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        let caller = call.caller(broker);
        if let Some(reason) = self.reason.as_deref() {
            tracing::debug!(group = self.group_id, member = self.member_id, reason, "a member joins a group");
        }
        let newcomer =
            self.member_id.is_empty().then(|| (Arc::clone(broker), self.group_id.clone(), Arc::clone(&call.client_id)));
        let reply = broker
            .coordinators
            .groups
            .request_for(Some(&call.holder()), Request::JoinGroup { version: call.version, caller, request: self });
        call.awaiting_group(async move {
            match reply.await {
                Ok(Reply::JoinGroup(response)) => {
                    let is_admitted =
                        matches!(response.error_code.into(), ErrorCode::None | ErrorCode::MemberIdRequired);
                    if is_admitted && let Some((broker, group, client_id)) = newcomer {
                        changes::note_join(&broker, &group, &client_id);
                    }
                    response
                }
                other => JoinGroupResponse {
                    error_code: error_code_of(&other),
                    protocol_name: Some(String::new()),
                    ..Default::default()
                },
            }
        })
    }
}

impl Call {
    /// Returns the client as a group coordinator sees it.
    pub(in crate::api) fn caller(&self, broker: &Broker) -> Caller {
        let librdkafka = self.peer.software.get().filter(|software| software.is_librdkafka());
        let round_trip = librdkafka.and_then(|software| software.round_trip.get());
        Caller {
            librdkafka_round_trip_ms: round_trip.map_or(0, |time| u32::try_from(time.as_millis()).unwrap_or(u32::MAX)),
            random: draw(&*broker.node.host.random),
            ..self.committer()
        }
    }

    /// Like [`Call::caller`], without the fields that only members need.
    pub(in crate::api) fn committer(&self) -> Caller {
        let peer = &self.peer;
        let (host, software, principal) = peer.group_texts.get_or_init(|| {
            let software = peer.software.get().map(|known| format!("{} {}", known.name, known.version).into());
            (client_host(peer.address.ip()), software, peer.identity.principal.as_str().into())
        });
        let has_admin_id = ADMIN_CLIENT_IDS.iter().any(|start| self.client_id.starts_with(start));
        Caller {
            client_id: self.client_id.to_string(),
            client_host: host.clone(),
            client_software: software.clone(),
            principal: Some(principal.clone()),
            connection: peer.connection_id,
            is_admin: has_admin_id || peer.is_admin.load(Ordering::Relaxed),
            ..Caller::default()
        }
    }

    /// Notes that the connection belongs to a tool.
    /// The protocol has no other way to tell a reset of offsets from the commit of a consumer.
    pub(in crate::api) fn note_admin(&self) {
        self.peer.is_admin.store(true, Ordering::Relaxed);
    }
}

fn draw(random: &dyn Random) -> u128 {
    let mut bytes = [0; 16];
    random.fill(&mut bytes);
    u128::from_ne_bytes(bytes)
}
