//! The limits of the console's requests. They leave connections and cores for metrics, health checks and Kafka clients.
//! The metrics have only the limit for unsent responses.

use std::future::ready;
use std::net::IpAddr;
use std::sync::{Arc, Weak};
use std::time::Duration;

use axum::Router;
use axum::body::{Body, HttpBody};
use axum::extract::Request;
use axum::http::{Method, header};
use axum::middleware::map_response;
use axum::response::Response;
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt};
use host::threads::Mutex;
use hyper::service::Service;
use hyper_util::service::TowerToHyperService;
use quota::StateLimit;
use tokio::sync::Semaphore;

use super::refusal::Refusal;
use super::serve::holding;
use crate::monitoring::inspection::{CLIENT_ID, HttpPeer, Viewer};
use crate::node::broker_channel::WATCHES_MAX;
use crate::node::long_work::in_turns;
use crate::security::client_state::holder;
use crate::security::shares::{Lease, Shares};

/// The connections that lookups leave to all other requests.
const RESERVED_CONNECTIONS: usize = 64;
/// The limit for other requests in progress, including their responses.
const REQUESTS_MAX: usize = RESERVED_CONNECTIONS * 3 / 4;
/// The limit for requests with a body. A client needs no login to delay a body, so pages must keep some places.
const UPLOADS_MAX: usize = REQUESTS_MAX * 3 / 4;
/// The share of a single address, which leaves places for the logins of other addresses.
const UPLOADS_PER_ADDRESS_MAX: usize = REQUESTS_MAX / 2;
/// The largest body of a request to the console, in bytes. A form triples a message of 1 MiB at worst.
pub const BODY_BYTES_MAX: usize = 4 << 20;
/// The time in which the whole body of a request must arrive.
pub const BODY_TIMEOUT: Duration = Duration::from_secs(10);
/// The limit for the responses that clients have not received yet, in bytes. The metrics have the same limit again.
const UNSENT_BYTES_MAX: usize = 128 << 20;
/// A smaller response does not count.
const COUNTED_BYTES_MIN: usize = 1 << 20;
/// The connection takes a chunk of a response only after it has sent the previous chunk.
const CHUNK_BYTES: usize = 64 << 10;
/// The places of lookups and puts, and their unsent responses.
const LOOKUPS: StateLimit = StateLimit { bytes_max: 160 << 20, holder_percent: 70 };
/// The same places before the login. An address gets more than a principal, because it can be the proxy of many.
const LOOKUPS_BY_ADDRESS: StateLimit = StateLimit { holder_percent: 90, ..LOOKUPS };
/// The places of watches, and their largest events.
const WATCHES: StateLimit = StateLimit { bytes_max: 128 << 20, holder_percent: 70 };

struct Console {
    routes: TowerToHyperService<Router>,
    requests: Arc<Semaphore>,
    uploads: Uploads,
    /// A permit for each byte of the responses.
    unsent: Arc<Semaphore>,
    /// The handlers that can compute at the same time.
    turns: Semaphore,
    lookups: Shares,
    lookups_by_address: Shares,
    watches: Shares,
}

/// An extension of a response that streams events.
#[derive(Clone)]
pub struct Watched {
    /// Who gets them.
    pub viewer: Viewer,
    /// The size of the first chunk. Without room for it, the request fails.
    pub first_bytes: usize,
    /// The event that replaces a later chunk without room, and ends the stream.
    pub no_room: Bytes,
}

/// An extension of the request of each lookup and put. Only its handler knows the principal whose share it uses.
#[derive(Clone)]
pub struct LookupPlace {
    shares: Shares,
    lease: Arc<Mutex<Option<Lease>>>,
}

impl LookupPlace {
    /// Counts the lookup for the viewer, until the response is sent. Returns whether the viewer's share has the room.
    pub fn claim(&self, viewer: &Viewer) -> bool {
        let mut lease = self.lease.lock();
        *lease = self.shares.admit(holder(&viewer.principal, viewer.address.ip(), CLIENT_ID));
        lease.is_some()
    }
}

/// The addresses of the requests with a body that are in progress.
#[derive(Default)]
struct Uploads(Mutex<Vec<Weak<IpAddr>>>);

impl Uploads {
    /// Returns a place, which is free again when it is dropped. Returns `None` at a limit.
    fn admit(&self, address: IpAddr) -> Option<Arc<IpAddr>> {
        let mut places = self.0.lock();
        places.retain(|place| place.strong_count() > 0);
        let of_address = places.iter().filter_map(Weak::upgrade).filter(|other| **other == address).count();
        if places.len() >= UPLOADS_MAX || of_address >= UPLOADS_PER_ADDRESS_MAX {
            return None;
        }

        let place = Arc::new(address);
        places.push(Arc::downgrade(&place));
        Some(place)
    }
}

/// Returns the limit for the console's listener, which leaves file descriptors for the logs.
/// A new connection replaces one without a current request, or waits if there is none.
pub(super) fn connections_max(open_files_max: u64) -> usize {
    (open_files_max / 8).clamp(128, 1024) as usize
}

/// Passes all requests that `routes` does not know to the console.
pub(super) fn with_console(routes: Router, console: Router, connections_max: usize) -> Router {
    let cores = tokio::runtime::Handle::current().metrics().num_workers();
    let requests = Arc::new(Semaphore::new(REQUESTS_MAX));
    let turns = Semaphore::new((cores / 2).clamp(1, 4));
    let unsent = Arc::new(Semaphore::new(UNSENT_BYTES_MAX));
    let console = Arc::new(Console {
        routes: TowerToHyperService::new(console),
        requests,
        uploads: Uploads::default(),
        unsent,
        turns,
        lookups: Shares::new(LOOKUPS, connections_max - RESERVED_CONNECTIONS),
        lookups_by_address: Shares::new(LOOKUPS_BY_ADDRESS, connections_max - RESERVED_CONNECTIONS),
        watches: Shares::new(WATCHES, WATCHES_MAX.min((connections_max - RESERVED_CONNECTIONS) / 2)),
    });
    routes.fallback(move |request: Request| respond(Arc::clone(&console), request))
}

async fn respond(console: Arc<Console>, request: Request) -> Response {
    let is_api = request.uri().path().starts_with("/api/");
    let handled = if is_lookup_or_put(request.method(), request.uri().path()) {
        look_up(&console, request).await
    } else {
        handle_in_turn(&console, request).await
    };
    handled.unwrap_or_else(if is_api { Refusal::into_json } else { Refusal::into_text })
}

async fn handle_in_turn(console: &Console, request: Request) -> Result<Response, Refusal> {
    let Ok(place) = Arc::clone(&console.requests).try_acquire_owned() else {
        return Err(Refusal::Busy);
    };
    if request.body().size_hint().lower() > BODY_BYTES_MAX as u64 {
        return Err(Refusal::LargeBody);
    }
    let sender = if request.body().is_end_stream() { None } else { request.extensions().get::<HttpPeer>() };
    let upload = sender.map(|peer| console.uploads.admit(peer.address.ip()));
    if upload == Some(None) {
        return Err(Refusal::Busy);
    }

    let is_read = request.method().is_safe();
    let Ok(mut response) = in_turns(console.routes.call(request.map(limited)), &console.turns).await;
    if let Some(watched) = response.extensions_mut().remove() {
        return watch(console, watched, response);
    }
    Ok(holding(counted(response, &console.unsent, COUNTED_BYTES_MIN, is_read)?, place))
}

/// A watch stays open, so it leaves the few places of pages. It takes one of the connections of lookups.
fn watch(console: &Console, watched: Watched, response: Response) -> Result<Response, Refusal> {
    let Watched { viewer, first_bytes, no_room } = watched;
    let address = viewer.address.ip();
    let of_address = console.lookups_by_address.admit(address.to_string().into());
    let of_principal = console.watches.admit(holder(&viewer.principal, address, CLIENT_ID));
    let of_principal = of_principal.and_then(|mut lease| lease.grow_to(first_bytes).then_some(lease));
    let Some((of_address, mut of_principal)) = of_address.zip(of_principal) else {
        return Err(Refusal::TooManyWatches);
    };

    let fit = move |has_room: &mut bool, event: Result<Bytes, axum::Error>| {
        let is_open = *has_room;
        *has_room = is_open && of_principal.grow_to(event.as_ref().map_or(0, Bytes::len));
        ready(is_open.then(|| if *has_room { event } else { Ok(no_room.clone()) }))
    };
    let counted = response.map(|body| Body::from_stream(body.into_data_stream().scan(true, fit)));
    Ok(holding(counted, of_address))
}

/// A comma marks a name that the console has to search for.
fn is_lookup_or_put(method: &Method, path: &str) -> bool {
    let suffix = match *method {
        Method::POST => "/values",
        _ if method.is_safe() => "/value",
        _ => return false,
    };
    let topic = path.strip_prefix("/api/v1/topics/").and_then(|rest| rest.strip_suffix(suffix));
    topic.is_some_and(|topic| !topic.contains(['/', ',']))
}

/// A lookup or a put takes no turn, so no page delays it. Its handler moves all long work to other threads.
async fn look_up(console: &Console, mut request: Request) -> Result<Response, Refusal> {
    let address = request.extensions().get::<HttpPeer>().map(|peer| peer.address.ip().to_string());
    let Some(of_address) = console.lookups_by_address.admit(address.unwrap_or_default().into()) else {
        return Err(Refusal::Busy);
    };

    let place = LookupPlace { shares: console.lookups.clone(), lease: Arc::default() };
    request.extensions_mut().insert(place.clone());
    let Ok(mut response) = console.routes.call(request.map(limited)).await;

    let mut of_principal = place.lease.lock().take();
    if let Some(lease) = &mut of_principal
        && let Some(len) = response.body().size_hint().exact().filter(|len| *len >= CHUNK_BYTES as u64)
    {
        if !lease.grow_to(len as usize) {
            return Err(Refusal::Busy);
        }
        response.headers_mut().insert(header::CONTENT_LENGTH, len.into());
        response = response.map(in_chunks);
    }
    Ok(holding(response, (of_address, of_principal)))
}

/// Gives the responses of these routes their own limit, so that no page of the console can block them.
pub(super) fn with_counted_responses<S: Clone + Send + Sync + 'static>(routes: Router<S>) -> Router<S> {
    let unsent = Arc::new(Semaphore::new(UNSENT_BYTES_MAX));
    let count = move |response: Response| {
        ready(counted(response, &unsent, CHUNK_BYTES, true).unwrap_or_else(Refusal::into_text))
    };
    routes.route_layer(map_response(count))
}

/// Counts a large response until the client has received it, so that slow clients cannot fill the memory.
fn counted(
    mut response: Response,
    unsent: &Arc<Semaphore>,
    bytes_min: usize,
    is_read: bool,
) -> Result<Response, Refusal> {
    let Some(len) = response.body().size_hint().exact().filter(|len| *len >= bytes_min as u64) else {
        return Ok(response);
    };
    let permits = Arc::clone(unsent).try_acquire_many_owned(u32::try_from(len).unwrap_or(u32::MAX));
    // The client must learn of a completed change.
    if permits.is_err() && (is_read || !response.status().is_success()) {
        return Err(Refusal::Busy);
    }
    response.headers_mut().insert(header::CONTENT_LENGTH, len.into());
    Ok(holding(response.map(in_chunks), permits))
}

/// Each chunk is a copy, because a slice of the last one would keep the whole body in memory.
pub(super) fn in_chunks(body: Body) -> Body {
    let chunks = |mut rest: Bytes| {
        let next =
            move || (!rest.is_empty()).then(|| Bytes::copy_from_slice(&rest.split_to(rest.len().min(CHUNK_BYTES))));
        futures::stream::iter(std::iter::from_fn(next).map(Ok::<_, axum::Error>))
    };
    Body::from_stream(body.into_data_stream().map_ok(chunks).try_flatten())
}

/// The handler reads the body only after the login, so the limits must travel with it.
pub(super) fn limited(body: Body) -> Body {
    if body.is_end_stream() {
        return body;
    }
    Body::from_stream(net::http::limited_chunks(body, BODY_BYTES_MAX, BODY_TIMEOUT))
}

#[cfg(test)]
mod tests {
    use std::io;

    use http_body_util::BodyExt;

    use super::*;

    #[test]
    fn puts_have_the_places_of_lookups_and_not_the_few_of_uploads() {
        let has_place = |method, rest: &str| is_lookup_or_put(&method, &format!("/api/v1/topics/{rest}"));
        assert!(has_place(Method::POST, "stock/values") && has_place(Method::GET, "stock/value"));
        assert!(!has_place(Method::GET, "stock/values") && !has_place(Method::POST, "stock/value"));
        assert!(!has_place(Method::DELETE, "stock/values") && !has_place(Method::POST, "stock/settings/values"));
    }

    #[test]
    fn uploads_leave_places_for_other_addresses_and_for_pages() {
        let uploads = Uploads::default();
        let fill = |last: u8| std::iter::from_fn(|| uploads.admit([10, 0, 0, last].into())).collect::<Vec<_>>();
        let first = fill(1);
        let second = fill(2);
        assert_eq!([first.len(), second.len(), fill(3).len()], [24, 12, 0]);
        drop(first);
        assert_eq!(fill(3).len(), 24);
    }

    #[tokio::test]
    async fn a_large_response_is_rejected_until_earlier_responses_are_sent() {
        let unsent = Arc::new(Semaphore::new(3 << 20));
        let answer = |len: usize, is_read| {
            counted(Response::new(vec![7; len].into()), &unsent, COUNTED_BYTES_MIN, is_read)
                .unwrap_or_else(Refusal::into_text)
        };
        let first = answer((2 << 20) + 1, true);
        let statuses = [answer(2 << 20, true), answer(2 << 20, false), answer(1000, true)].map(|it| it.status());
        assert_eq!(statuses, [503, 200, 200]);
        assert!(first.into_body().collect().await.unwrap().to_bytes() == vec![7; (2 << 20) + 1]);
        assert_eq!(answer(2 << 20, true).status(), 200);
    }

    #[tokio::test(start_paused = true)]
    async fn a_body_fails_if_it_is_too_slow_or_too_large() {
        let chunks = || futures::stream::repeat_with(|| Ok::<_, io::Error>(Bytes::from(vec![0; 1 << 20])));
        assert!(limited(Body::from_stream(chunks().take(4))).collect().await.is_ok());
        assert!(limited(Body::from_stream(chunks())).collect().await.is_err());
        assert!(
            limited(Body::from_stream(chunks().take(1).chain(futures::stream::pending()))).collect().await.is_err()
        );
    }
}
