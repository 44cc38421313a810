//! CallRegistry: Yeoul's own API for a request to the schema registry.
//! The registry's rules name the permissions that it needs.

use std::sync::Arc;

use protocol::messages::{CallRegistryRequest, CallRegistryResponse};
use registry::{BODY_BYTES_MAX, Request, Response};

use super::guards::Guard;
use super::{Call, Handle};
use crate::network::Started;
use crate::security::access::Access;
use crate::{Broker, schemas};

/// The limit for the path and the query together. The audit trail records that much, so padding cannot hide a subject.
pub(super) const TARGET_BYTES_MAX: usize = 4096;

impl Guard for CallRegistryRequest {
    fn denial(&self, _: &Access, _: &Call) -> Option<CallRegistryResponse> {
        None
    }
}

impl Handle for CallRegistryRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        let broker = Arc::clone(broker);
        let client = Arc::clone(&call.peer);
        let CallRegistryRequest { method, path, query, body } = self;
        call.awaiting_broker(async move {
            let response = match str::from_utf8(&body) {
                _ if body.len() > BODY_BYTES_MAX => Response::error(413, "The body of the request exceeds 4 MiB"),
                _ if path.len() + query.len() > TARGET_BYTES_MAX => Response::error(414, "The URL exceeds 4 KiB"),
                Ok(body) => {
                    schemas::answer(
                        Arc::clone(&broker.schemas),
                        client,
                        Request { method, path, query, body: body.to_owned() },
                    )
                    .await
                }
                Err(_) => Response::error(400, "The body of the request is not UTF-8"),
            };
            CallRegistryResponse { status: response.status, body: response.body.into(), ..Default::default() }
        })
    }
}

/// Whether a request can change the registry.
pub(super) fn is_write(CallRegistryRequest { method, path, query, .. }: CallRegistryRequest) -> bool {
    Request { method, path, query, body: String::new() }.is_write()
}
