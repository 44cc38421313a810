//! A connection to a broker. Requests are sent in order; the correlation id matches each response with its request.

mod diagnosis;
mod session;

use std::collections::{HashMap, VecDeque};
use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::sync::atomic::{AtomicBool, AtomicI32, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use net::{Budget, FrameReader, InvalidLength, ReadError, ReadHalf, Stream, WriteHalf};
use protocol::messages::{ApiVersionsRequest, ApiVersionsResponse, RequestHeader};
use protocol::{
    ApiKey, ErrorCode, Message, Part, Reader, Request, VersionRange, Writer, decode_response_header,
    encode_request_header,
};
use tokio::io::AsyncWriteExt;
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::task::AbortHandle;
use tokio::time::{Instant, timeout, timeout_at};

use crate::REPORT_CLIENT_ID;
use crate::cluster::watch::{self, BrokerWatch};
use crate::error::{ClientError, unsupported};
use crate::security::{start_tls, tls_failure};
use crate::{ClientOptions, SecurityError};
use session::Session;

/// Frames in the send queue. When it is full, callers wait.
const QUEUE_FRAMES: usize = 64;
/// The size of a read, unless a large response is being received.
const SCRATCH_BYTES: usize = 4 * 1024;
/// The longest pause that a broker can demand.
const THROTTLE_MAX: Duration = Duration::from_secs(300);

/// A connection to one broker, shared by its clones.
/// It closes when the last clone is dropped, after the queued requests are sent.
#[derive(Clone, Debug)]
pub struct Connection {
    shared: Arc<Shared>,
    frames: mpsc::Sender<Frame>,
    _reader: Arc<Reading>,
    /// Only the connections of a [`Cluster`](crate::Cluster) have it.
    watch: Option<Arc<BrokerWatch>>,
}

/// An encoded request, and a channel that reports when the operating system has all of it.
#[derive(Debug)]
struct Frame {
    parts: Vec<Part>,
    written: Option<oneshot::Sender<()>>,
    /// False for the first ApiVersions requests, which precede the login.
    needs_login: bool,
}

/// The task that reads responses. Dropping this aborts the task, which would otherwise wait forever for a silent
/// broker.
#[derive(Debug)]
struct Reading(AbortHandle);

impl Drop for Reading {
    fn drop(&mut self) {
        self.0.abort();
    }
}

#[derive(Debug)]
struct Shared {
    address: String,
    options: ClientOptions,
    correlation_id: AtomicI32,
    versions: Mutex<HashMap<ApiKey, VersionRange>>,
    waiting: Mutex<Waiting>,
    has_closed: Notify,
    /// Whether the broker has answered a request that is not permitted before a login.
    is_admitted: AtomicBool,
}

/// The requests that wait for a response, and when the last one was sent.
#[derive(Debug)]
struct Waiting {
    /// Why no more responses will arrive.
    closed: Option<Closed>,
    by_id: HashMap<i32, oneshot::Sender<Bytes>>,
    last_request: Instant,
    /// The end of the pause that the broker demands (KIP-219).
    throttled_until: Option<Instant>,
}

/// Why a connection was closed.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Closed {
    /// The connection ended, or a request timed out.
    Lost,
    /// A response starts with these bytes, which are not a valid length.
    InvalidLength([u8; 4]),
    /// A response without a matching request.
    UnexpectedResponse,
    /// TLS or a login failed.
    Security(Box<SecurityError>),
}

impl Closed {
    /// The reason after a failed login.
    fn by(error: ClientError) -> Closed {
        match error {
            ClientError::Security(error) => Closed::Security(error.into()),
            error if error.is_retriable() => Closed::Lost,
            error => Closed::Security(SecurityError::Settings(format!("the login failed: {error}")).into()),
        }
    }

    fn after(error: ReadError, address: &str) -> Closed {
        match error {
            // With TLS 1.3, a server rejects the client's certificate after the handshake.
            ReadError::Stream(error) => tls_failure(&error).map_or(Closed::Lost, |why| {
                Closed::Security(SecurityError::Tls { address: address.to_owned(), why }.into())
            }),
            ReadError::Length(InvalidLength { bytes: [0, 0, 0, 0], .. }) => Closed::UnexpectedResponse,
            ReadError::Length(InvalidLength { bytes, .. }) => Closed::InvalidLength(bytes),
        }
    }
}

impl Shared {
    /// Passes a response to the caller that waits for it.
    fn answer(&self, frame: Bytes) -> Result<(), Closed> {
        let id = frame.first_chunk().map(|id| i32::from_be_bytes(*id));
        let sender = id.and_then(|id| locked(&self.waiting).by_id.remove(&id)).ok_or(Closed::UnexpectedResponse)?;
        // The receiver is gone if the request timed out.
        let _ = sender.send(frame);
        Ok(())
    }

    /// Closes the connection and fails all requests that wait for a response.
    fn close(&self, why: Closed) {
        let mut waiting = locked(&self.waiting);
        // A broker closes the connection after a failed login, and the reader can notice that first.
        if waiting.closed.is_none() || matches!(why, Closed::Security(_)) {
            waiting.closed = Some(why);
        }
        waiting.by_id.clear();
        self.has_closed.notify_waiters();
    }

    fn version<R: Request>(&self, max: i16) -> Result<i16, ClientError> {
        let versions = locked(&self.versions);
        let supported = versions.get(&R::API_KEY).ok_or_else(|| self.unsupported_api(R::API_KEY))?;
        let stable = R::MAX_VERSION - i16::from(R::API_KEY.is_latest_version_unstable());
        let version = supported.max.min(stable).min(max);
        if version < supported.min.max(R::MIN_VERSION) {
            return Err(unsupported(R::API_KEY));
        }
        Ok(version)
    }

    fn unsupported_api(&self, api: ApiKey) -> ClientError {
        match api {
            // All brokers support this API.
            ApiKey::METADATA => ClientError::ControllerPort(self.address.clone()),
            api => unsupported(api),
        }
    }

    fn expect_answer(&self, id: i32) -> Result<oneshot::Receiver<Bytes>, ClientError> {
        let mut waiting = locked(&self.waiting);
        if let Some(why) = waiting.closed.clone() {
            return Err(self.ended(why));
        }

        waiting.last_request = Instant::now();
        let (sender, receiver) = oneshot::channel();
        waiting.by_id.insert(id, sender);
        Ok(receiver)
    }

    fn frame<R: Request>(&self, request: &R, version: i16, id: i32) -> Result<Vec<Part>, ClientError> {
        let header = RequestHeader {
            request_api_key: R::API_KEY.0,
            request_api_version: version,
            correlation_id: id,
            client_id: Some(self.options.client_id.clone()),
        };

        let mut writer = Writer::new();
        encode_request_header(&header, &mut writer)?;
        request.encode(&mut writer, version)?;
        Ok(writer.finish_frame()?)
    }

    fn next_id(&self) -> i32 {
        self.correlation_id.fetch_add(1, Ordering::Relaxed)
    }

    fn lost(&self) -> ClientError {
        let why = locked(&self.waiting).closed.clone();
        self.ended(why.unwrap_or(Closed::Lost))
    }

    fn ended(&self, why: Closed) -> ClientError {
        let address = self.address.clone();
        let is_new = locked(&self.versions).is_empty();
        match why {
            Closed::Security(error) => (*error).into(),
            Closed::InvalidLength([0x15 | 0x16, 3, ..]) if is_new => SecurityError::TlsRequired(address).into(),
            Closed::InvalidLength(first) if is_new => ClientError::NotKafka { address, why: describe_protocol(first) },
            Closed::InvalidLength(first) => ClientError::TooLarge { address, bytes: u32::from_be_bytes(first) },
            Closed::UnexpectedResponse if is_new => {
                ClientError::NotKafka { address, why: "it sent a response without a request".to_owned() }
            }
            Closed::UnexpectedResponse | Closed::Lost => ClientError::Disconnected(address),
        }
    }
}

pub(crate) fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Connection {
    /// Connects to `host:port`, requests the API versions that the broker supports, and logs in if the options require
    /// it.
    ///
    /// # Errors
    /// - [`ClientError::Connect`], [`ClientError::Disconnected`] or [`ClientError::TimedOut`] if the broker is
    ///   unreachable or silent. This makes one attempt, and a later one may succeed.
    /// - [`ClientError::Security`] if TLS or the login fails, or the listener needs other security settings.
    /// - [`ClientError::NotKafka`] if another kind of server responds.
    pub async fn open(address: &str, options: ClientOptions) -> Result<Connection, ClientError> {
        let security = options.security.clone();
        let opened = async {
            security.check_usable()?;
            let connection = Connection::over(connect(address, &options).await?, address, options);

            if let Err(error) = connection.negotiate().await {
                return Err(connection.explain_rejection(error).await);
            }
            if security.login().is_some() {
                // The writer logs in before it sends this empty frame.
                connection.write(Vec::new()).await?;
            }
            Ok(connection)
        };
        opened.await.inspect_err(|error| security.report(error))
    }

    /// Some TLS listeners close a plaintext connection without an alert.
    async fn explain_rejection(&self, error: ClientError) -> ClientError {
        let Shared { address, options, .. } = &*self.shared;
        let may_need_tls = matches!(error, ClientError::Disconnected(_)) && !options.security.has_tls();
        if !may_need_tls || !options.explains_disconnects {
            return error;
        }
        diagnosis::needs_tls(address, options).await.map_or(error, ClientError::from)
    }

    fn over(stream: Stream, address: &str, options: ClientOptions) -> Connection {
        let (read, write) = stream.into_split();
        let (frames, queue) = mpsc::channel(QUEUE_FRAMES);
        let shared = Arc::new(Shared {
            address: address.to_owned(),
            options,
            correlation_id: AtomicI32::new(0),
            versions: Mutex::default(),
            has_closed: Notify::new(),
            waiting: Mutex::new(Waiting {
                closed: None,
                by_id: HashMap::new(),
                last_request: Instant::now(),
                throttled_until: None,
            }),
            is_admitted: AtomicBool::new(false),
        });

        tokio::spawn(write_frames(write, queue, shared.clone()));
        let reader = tokio::spawn(read_frames(read, shared.clone())).abort_handle();
        Connection { shared, frames, _reader: Arc::new(Reading(reader)), watch: None }
    }

    pub(crate) fn watched_by(self, watch: Option<Arc<BrokerWatch>>) -> Connection {
        Connection { watch, ..self }
    }

    /// Opens another connection to the same broker, with another client id.
    ///
    /// # Errors
    /// Those of [`Connection::open`].
    pub async fn open_as(&self, client_id: &str) -> Result<Connection, ClientError> {
        let options = ClientOptions { client_id: client_id.to_owned(), ..self.shared.options.clone() };
        Ok(Connection::open(&self.shared.address, options).await?.watched_by(self.watch.clone()))
    }

    /// Returns this connection if it has [`REPORT_CLIENT_ID`], and else opens one that has.
    pub(crate) async fn for_own_requests(self) -> Result<Connection, ClientError> {
        if self.shared.options.client_id == REPORT_CLIENT_ID { Ok(self) } else { self.open_as(REPORT_CLIENT_ID).await }
    }

    /// Waits at most for `limit`, or until the cluster has fenced the broker. Fails with the time that has passed.
    async fn within<T>(&self, limit: Duration, exchange: impl Future<Output = T>) -> Result<T, Duration> {
        let begun = Instant::now();
        tokio::select! {
            biased;
            ended = timeout(limit, exchange) => ended.map_err(|_| limit),
            () = watch::fenced(self.watch.as_ref()) => Err(begun.elapsed()),
        }
    }

    // An old broker answers an ApiVersions request that is too new in version 0, with the versions that it supports
    // (KIP-511).
    async fn negotiate(&self) -> Result<(), ClientError> {
        // A server that accepts the connection and stays silent must not hold up a caller with a short retry time.
        let after = self.shared.options.request_timeout.min(self.shared.options.retry_for);
        let response = match self.call_version(&api_versions_request(), 3, after).await {
            Ok(response) if response.error_code != ErrorCode::UnsupportedVersion.code() => response,
            Ok(_) | Err(ClientError::Decode(_)) => self.call_version(&ApiVersionsRequest::default(), 0, after).await?,
            Err(error) => return Err(error),
        };

        crate::error::check(response.error_code, None)?;
        *locked(&self.shared.versions) = version_table(&response);
        Ok(())
    }

    /// Returns the address and the options with which the connection was opened.
    pub fn origin(&self) -> (&str, &ClientOptions) {
        (&self.shared.address, &self.shared.options)
    }

    /// Whether responses can still arrive.
    pub fn is_open(&self) -> bool {
        locked(&self.shared.waiting).closed.is_none()
    }

    /// Waits until no more responses can arrive.
    pub async fn closed(&self) {
        let has_closed = self.shared.has_closed.notified();
        if self.is_open() {
            has_closed.await;
        }
    }

    /// Whether a new request can use this connection. Brokers close idle connections, so one that was idle for
    /// `idle_max` is not reused.
    pub(crate) fn is_usable(&self, now: Instant) -> bool {
        let waiting = locked(&self.shared.waiting);
        let is_idle =
            waiting.by_id.is_empty() && now.duration_since(waiting.last_request) >= self.shared.options.idle_max;
        waiting.closed.is_none() && !is_idle
    }

    /// Returns the version to use for this type of request, at most `max`.
    ///
    /// # Errors
    /// [`ClientError::UnsupportedApi`] if the broker lacks the API, or both sides have no version up to `max` in
    /// common. If it lacks Metadata, the error is [`ClientError::ControllerPort`].
    pub fn version<R: Request>(&self, max: i16) -> Result<i16, ClientError> {
        self.shared.version::<R>(max)
    }

    /// Delays later requests by the `throttle_time_ms` of a response.
    /// The broker would not read them, and they could time out (KIP-219).
    pub(crate) fn throttle(&self, throttle_time_ms: i32) {
        if let Ok(millis @ 1..) = u64::try_from(throttle_time_ms) {
            let pause = Duration::from_millis(millis).min(THROTTLE_MAX);
            locked(&self.shared.waiting).throttled_until = Some(Instant::now() + pause);
        }
    }

    pub(crate) async fn wait_while_throttled(&self) {
        let until = locked(&self.shared.waiting).throttled_until;
        if let Some(until) = until
            && until > Instant::now()
        {
            let _ = timeout_at(until, self.closed()).await;
        }
    }

    /// Sends a request in the newest version that both sides support.
    ///
    /// # Errors
    /// Those of [`call_within`](Connection::call_within), with [`ClientOptions::request_timeout`].
    pub async fn call<R: Request>(&self, request: &R) -> Result<R::Response, ClientError> {
        self.call_up_to(request, R::MAX_VERSION).await
    }

    /// Sends a request in the newest version that both sides support, at most `max`.
    ///
    /// # Errors
    /// Those of [`call_within`](Connection::call_within), with [`ClientOptions::request_timeout`].
    pub async fn call_up_to<R: Request>(&self, request: &R, max: i16) -> Result<R::Response, ClientError> {
        self.call_within(request, max, self.shared.options.request_timeout).await
    }

    /// Like [`call_up_to`](Connection::call_up_to), with its own timeout, for requests that the broker holds on
    /// purpose.
    ///
    /// # Errors
    /// It never retries, and it does not look at the error codes in the response.
    /// - Those of [`version`](Connection::version), or [`ClientError::Encode`]: nothing was sent, and the connection
    ///   stays usable.
    /// - [`ClientError::Decode`]: the broker has handled the request, and the connection stays usable.
    /// - [`ClientError::TimedOut`], [`ClientError::Disconnected`], [`ClientError::TooLarge`]
    ///   or [`ClientError::Security`]: the broker may have executed the request. The connection is closed, and the
    ///   waiting requests of all its clones fail too.
    pub async fn call_within<R: Request>(
        &self,
        request: &R,
        max: i16,
        after: Duration,
    ) -> Result<R::Response, ClientError> {
        self.wait_while_throttled().await;
        let version = self.version::<R>(max)?;
        match self.call_version(request, version, after).await {
            Ok(response) => {
                self.shared.is_admitted.fetch_or(R::API_KEY != ApiKey::API_VERSIONS, Ordering::Relaxed);
                Ok(response)
            }
            Err(error) => Err(self.explain_disconnect(error).await),
        }
    }

    /// A listener that needs a login closes the connection at the first other request.
    async fn explain_disconnect(&self, error: ClientError) -> ClientError {
        if !matches!(error, ClientError::Disconnected(_)) || !self.may_lack_login() {
            return error;
        }
        diagnosis::needs_login(&self.shared.address, &self.shared.options).await.map_or(error, ClientError::from)
    }

    fn may_lack_login(&self) -> bool {
        let Shared { options, is_admitted, .. } = &*self.shared;
        options.explains_disconnects && options.security.login().is_none() && !is_admitted.load(Ordering::Relaxed)
    }

    /// Sends a request that has no response: Produce with acks=0. Returns when the operating system has all of it.
    pub(crate) async fn send_without_response<R: Request>(&self, request: &R, max: i16) -> Result<(), ClientError> {
        let version = self.version::<R>(max)?;
        let parts = self.shared.frame(request, version, self.shared.next_id())?;
        self.write(parts).await
    }

    async fn write(&self, parts: Vec<Part>) -> Result<(), ClientError> {
        let (written, done) = oneshot::channel();
        let frame = Frame { parts, written: Some(written), needs_login: true };
        self.frames.send(frame).await.map_err(|_| self.shared.lost())?;
        done.await.map_err(|_| self.shared.lost())
    }

    async fn call_version<R: Request>(
        &self,
        request: &R,
        version: i16,
        after: Duration,
    ) -> Result<R::Response, ClientError> {
        let id = self.shared.next_id();
        let parts = self.shared.frame(request, version, id)?;
        let frame = self.exchange(R::API_KEY, id, parts, after).await?;
        read_answer::<R>(frame, version)
    }

    /// Sends an encoded request, and returns the frame of its response. It is not generic, so that it compiles once.
    async fn exchange(&self, api: ApiKey, id: i32, parts: Vec<Part>, after: Duration) -> Result<Bytes, ClientError> {
        let shared = &self.shared;
        // The versions are unknown only until the first ApiVersions response.
        let needs_login = !locked(&shared.versions).is_empty();
        let frame = Frame { parts, written: None, needs_login };
        let answer = shared.expect_answer(id)?;

        let exchange = async {
            self.frames.send(frame).await.map_err(|_| shared.lost())?;
            answer.await.map_err(|_| shared.lost())
        };
        match self.within(after, exchange).await {
            Ok(body) => body,
            Err(after) => {
                // A response may still arrive after its request timed out.
                // Close the connection, so that the next request uses a new one.
                self.shared.close(Closed::Lost);
                Err(ClientError::TimedOut { api: api.name(), after })
            }
        }
    }
}

/// Opens the socket and performs the TLS handshake. Each step has `connect_timeout`.
async fn connect(address: &str, options: &ClientOptions) -> Result<Stream, ClientError> {
    let fail = |source| ClientError::Connect { address: address.to_owned(), source };
    let connected = timeout(options.connect_timeout, options.sockets.connect(address)).await;
    let stream = connected.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())).map_err(fail)?;
    let Some(tls) = options.security.tls() else { return Ok(stream) };

    // The box keeps the large state of a handshake out of the callers' futures.
    let (error, why) = match timeout(options.connect_timeout, Box::pin(start_tls(tls, address, stream))).await {
        Ok(Ok(stream)) => return Ok(stream),
        Ok(Err(error)) => (error, "the server closed the connection during the TLS handshake"),
        Err(elapsed) => (elapsed.into(), "the TLS handshake timed out"),
    };

    let explanation = match tls_failure(&error) {
        Some(why) => Some(SecurityError::Tls { address: address.to_owned(), why }),
        None if options.explains_disconnects => diagnosis::lacks_tls(address, options).await,
        None => None,
    };
    Err(explanation.map_or_else(|| fail(io::Error::new(error.kind(), why)), ClientError::from))
}

/// The ApiVersions request, with the name and version of this client (KIP-511).
pub fn api_versions_request() -> ApiVersionsRequest {
    ApiVersionsRequest {
        client_software_name: "yeoul".to_owned(),
        client_software_version: env!("CARGO_PKG_VERSION").to_owned(),
        ..ApiVersionsRequest::default()
    }
}

fn version_table(response: &ApiVersionsResponse) -> HashMap<ApiKey, VersionRange> {
    let ranges = response.api_keys.iter();
    ranges.map(|api| (ApiKey(api.api_key), VersionRange { min: api.min_version, max: api.max_version })).collect()
}

fn read_answer<R: Request>(frame: Bytes, version: i16) -> Result<R::Response, ClientError> {
    let mut reader = Reader::new(frame);
    decode_response_header(&mut reader, R::API_KEY, version)?;
    Ok(R::Response::decode(&mut reader, version)?)
}

async fn write_frames(mut stream: WriteHalf, mut queue: mpsc::Receiver<Frame>, shared: Arc<Shared>) {
    let mut frames = Vec::new();
    let mut session = Session::expired();
    while queue.recv_many(&mut frames, QUEUE_FRAMES).await > 0 {
        if frames.iter().any(|frame| frame.needs_login)
            && let Err(error) = session.renew(&shared, &mut stream).await
        {
            shared.options.security.report(&error);
            shared.close(Closed::by(error));
            return;
        }

        if write_parts(&mut stream, frames.iter().flat_map(|frame| &frame.parts)).await.is_err() {
            return;
        }
        for written in frames.drain(..).filter_map(|frame| frame.written) {
            let _ = written.send(());
        }
    }

    if shared.options.security.has_tls() {
        // Without the closing message of TLS, the broker cannot distinguish this end from a failure.
        let _ = timeout(shared.options.connect_timeout, stream.shutdown()).await;
    }
}

/// Writes all parts to the socket without copying them.
async fn write_parts(stream: &mut WriteHalf, parts: impl Iterator<Item = &Part> + Send) -> io::Result<()> {
    let in_memory = parts.filter_map(|part| match part {
        Part::Bytes(bytes) => Some(IoSlice::new(bytes)),
        // A client never has records outside of its memory.
        Part::External { .. } => None,
    });
    let mut slices: Vec<IoSlice<'_>> = in_memory.collect();

    let mut rest = &mut slices[..];
    while !rest.is_empty() {
        match stream.write_vectored(rest).await? {
            0 => return Err(io::ErrorKind::WriteZero.into()),
            written => IoSlice::advance_slices(&mut rest, written),
        }
    }

    // TLS keeps the bytes that the socket did not accept.
    stream.flush().await
}

/// Describes a server that responds with bytes that cannot be a length.
fn describe_protocol(first: [u8; 4]) -> String {
    match first {
        [b'H', b'T', b'T', b'P'] => "it responds with HTTP".to_owned(),
        _ => format!("its response begins with the bytes {first:02x?}"),
    }
}

async fn read_frames(mut stream: ReadHalf, shared: Arc<Shared>) {
    let mut reader = FrameReader::new(Budget::new(usize::MAX), shared.options.response_bytes_max);
    let (mut scratch, mut frames) = (vec![0; SCRATCH_BYTES], VecDeque::new());

    let why = loop {
        let read = poll_fn(|cx| reader.poll_read(&mut stream, cx, &mut scratch, &mut frames)).await;
        // Responses before an invalid length are valid.
        let answered = frames.drain(..).try_for_each(|frame| shared.answer(frame.bytes));
        let read = read.map_err(|error| Closed::after(error, &shared.address));
        match answered.and(read) {
            Ok(0) => break Closed::Lost,
            Ok(_) => {}
            Err(why) => break why,
        }
    };
    shared.close(why);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_throttled_request_waits_before_its_timeout_begins() {
        let (stream, _silent_broker) = tokio::io::duplex(1024);
        let connection = Connection::over(Stream::Simulated(Box::new(stream)), "b:1", ClientOptions::default());
        locked(&connection.shared.versions).insert(ApiKey::API_VERSIONS, VersionRange { min: 0, max: 3 });
        let begin = Instant::now();
        connection.throttle(50_000);
        assert!(matches!(connection.call(&api_versions_request()).await, Err(ClientError::TimedOut { .. })));
        assert_eq!(begin.elapsed().as_secs(), 50 + 30);
    }

    #[test]
    fn the_first_bytes_of_a_response_identify_other_protocols() {
        assert_eq!(describe_protocol(*b"HTTP"), "it responds with HTTP");
        assert_eq!(describe_protocol(*b"SSH-"), "its response begins with the bytes [53, 53, 48, 2d]");
    }
}
