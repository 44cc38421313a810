//! The requests before the SASL login. The gate reads no byte beyond a frame, so requests behind the login stay in the
//! stream.

use std::future::poll_fn;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use host::threads::Mutex;
use net::{Charge, Frame, InvalidLength, Need, Stream, WaitTicket};
use protocol::Secret;
use sasl::server::Session;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::Instant;

use super::connection_state::ConnectionState;
use super::frame_error::FrameError;
use super::gate::Stopped;
use super::limits::Limits;
use super::response::Response;
use super::service::{Done, Identity, Peer, Refusal, Service, Started};

/// A frame of up to this size needs no share of the budget, so other clients cannot delay it.
/// The limit for connections covers its memory.
const FREE_BYTES: usize = 4096;
/// A frame of up to this size can use the budget's reserve. Large tokens of OAuth providers fit.
const SMALL_BYTES_MAX: usize = 64 * 1024;

/// Passes requests to the service until the client has logged in. Returns the peer with its identity and its session.
pub(super) async fn log_in<S: Service>(
    stream: &mut Stream,
    peer: Peer,
    service: &S,
    state: &ConnectionState,
    limits: &Limits,
) -> Result<Peer, Stopped> {
    let session = Arc::new(Mutex::new(Session::default()));
    let peer = Arc::new(Peer { session: Some(Arc::clone(&session)), ..peer });
    loop {
        let Frame { bytes, charge } = read_frame(stream, state, limits).await?;
        let (_, started) = service.start(&peer, bytes);
        let response = response_of(started).await?;
        drop(charge);
        state.request.note(0, 0, 0);
        write(stream, &response).await?;

        if let Some(login) = session.lock().login() {
            let identity = Identity::new(login.principal.clone(), login.groups.clone(), login.token_id.is_some());
            *identity.basis.lock() = peer.identity.basis.lock().take();
            let software = OnceLock::clone(&peer.software);
            let session = peer.session.clone();
            let logged_in = Peer::without_connection(peer.address, peer.listener, identity);
            return Ok(Peer { connection_id: peer.connection_id, software, session, ..logged_in });
        }
    }
}

async fn response_of(started: Started) -> Result<Response, Stopped> {
    match started.done().await {
        Done::Response(response) => Ok(response),
        Done::Close(reason) => Err(invalid(reason)),
        Done::NoResponse | Done::Replicating(_) => Err(invalid("a request before the login has no response")),
    }
}

fn invalid(reason: impl ToString) -> Stopped {
    Stopped::Refused(Refusal::Invalid(reason.to_string()))
}

async fn write(stream: &mut Stream, response: &Response) -> Result<(), Stopped> {
    stream.write_all(&response.joined()).await?;
    stream.flush().await?;
    if response.notes.ends_connection {
        stream.shutdown().await?;
        return Err(Stopped::Quietly);
    }
    Ok(())
}

/// Allocates at most twice the received bytes, beyond [`FREE_BYTES`].
async fn read_frame(stream: &mut Stream, state: &ConnectionState, limits: &Limits) -> Result<Frame, Stopped> {
    let size = checked_size(stream.read_u32().await?, limits.request_bytes_max)?;
    let need = if size <= SMALL_BYTES_MAX { Need::Small } else { Need::Large };
    let mut bytes = Vec::with_capacity(size.min(FREE_BYTES));
    let mut charge = Charge::none(&limits.bytes);
    let mut ticket = WaitTicket::default();
    let now_us = || state.us(Instant::now());

    while bytes.len() < size {
        let missing = size - bytes.len();
        if bytes.len() == bytes.capacity() {
            state.request.set_awaiting(false, now_us);
            poll_fn(|cx| limits.bytes.poll_capacity(cx, &mut ticket, need)).await;
            state.request.set_awaiting(true, now_us);
            let more = missing.min(bytes.len());
            bytes.reserve_exact(more);
            charge.add(more);
        }
        state.request.note(charge.units(), bytes.len() as u64, now_us());
        if (&mut *stream).take(missing as u64).read_buf(&mut bytes).await? == 0 {
            return Err(Stopped::Quietly);
        }
    }
    Ok(Frame { bytes: Bytes::from_owner(Confidential(bytes.into())), charge })
}

fn checked_size(length: u32, bytes_max: usize) -> Result<usize, Stopped> {
    if (1..=bytes_max).contains(&(length as usize)) {
        return Ok(length as usize);
    }
    Err(match FrameError::from(InvalidLength { bytes: length.to_be_bytes(), bytes_max }) {
        FrameError::TooLarge { size, max } => invalid(format!(
            "a request of {size} bytes before the login exceeds sasl.server.max.receive.size, {max} bytes"
        )),
        other => invalid(other),
    })
}

/// A frame that can contain a password. Dropping it overwrites its memory.
struct Confidential(Secret);

impl AsRef<[u8]> for Confidential {
    fn as_ref(&self) -> &[u8] {
        self.0.expose()
    }
}
