//! A connection: receives frames, starts requests in order, and sends the responses in the same order.
//!
//! One small task drives each connection. An idle connection holds no buffers: all connections of a thread share one read buffer, and only
//! pending requests have futures.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use net::{Budget, Charge, Frame, FrameReader, Need, ReadError, Stream, WaitRound};
use quorum::watch;
use thiserror::Error;
use tokio::io::AsyncWrite;
use tokio::time::{Instant, Sleep};
use tracing::debug;

use super::connection_state::{ConnectionState, Eviction};
use super::frame_error::FrameError;
use super::outbox::Outbox;
use super::response::Notes;
use super::service::{CloseReason, Done, Peer, Pending, Refusal, Service, Started};
use super::timing::{Finish, Timing, Unsent};

/// The size of a read, unless a large frame is being received.
const SCRATCH_BYTES: usize = 16 * 1024;
/// The limit for pending requests of a connection.
const IN_FLIGHT_MAX: usize = 64;
/// While more bytes than this are unsent, no further request of the connection is started.
const UNSENT_BYTES_MAX: usize = 1024 * 1024;
/// A request that holds less memory than this can use the reserve for small requests.
const SMALL_BYTES_MAX: usize = 64 * 1024;
/// A connection is closed if a started frame receives no bytes for this long.
const STALL: Duration = Duration::from_secs(60);
/// During shutdown, a connection is closed if the client reads none of its responses for this long.
const STOP_STALL: Duration = Duration::from_millis(500);
/// The rounds before the task yields to other tasks of the thread.
const ROUNDS_MAX: usize = 32;

thread_local! {
    static SCRATCH: RefCell<Box<[u8]>> = RefCell::new(vec![0; SCRATCH_BYTES].into());
}

/// The limits of a connection.
#[derive(Clone, Debug)]
pub struct Limits {
    /// `socket.request.max.bytes`
    pub request_bytes_max: usize,
    /// `connections.max.idle.ms`
    pub idle_max: Duration,
    /// `queued.max.request.bytes`, shared by all connections.
    pub bytes: Arc<Budget>,
    /// `queued.max.requests`: requests in progress, shared by all connections.
    pub requests: Arc<Budget>,
    /// Bytes of responses in memory, shared by all connections. Above the limit, clients that do not read their responses are disconnected.
    pub responses: Arc<Budget>,
}

/// The reason why the broker closed a connection.
#[derive(Debug, Error)]
enum Ended {
    #[error("{0}")]
    Frame(#[from] FrameError),
    #[error("{0}")]
    Stream(#[from] io::Error),
    #[error("{0}")]
    Request(CloseReason),
    #[error("no data received for too long")]
    Idle,
    #[error("closed in favor of other connections")]
    Evicted(Eviction),
}

impl From<ReadError> for Ended {
    fn from(error: ReadError) -> Ended {
        match error {
            ReadError::Stream(error) => Ended::Stream(error),
            ReadError::Length(error) => Ended::Frame(error.into()),
        }
    }
}

/// The state of a started request.
enum InFlight {
    Done(Done),
    Settling(Pending),
    Working(Pending),
}

struct Request<T> {
    state: InFlight,
    ticket: T,
    timing: Timing,
    /// The request's share of the budget for requests in progress. Returned when the response is known.
    work: Option<Charge>,
    /// The request's share of the memory budget. Returned when the response is queued, or at once if the request waits for other clients.
    bytes: Option<Charge>,
}

struct Connection<S: Service> {
    stream: Stream,
    service: Arc<S>,
    peer: Arc<Peer>,
    state: Arc<ConnectionState>,
    limits: Arc<Limits>,
    frame_reader: FrameReader,
    frames: VecDeque<Frame>,
    requests: VecDeque<Request<S::Ticket>>,
    outbox: Outbox,
    unsent: VecDeque<Unsent<S::Ticket>>,
    /// For the memory budget and for the request budget.
    wait_rounds: [WaitRound; 2],
    /// The number of bytes sent when the client stopped reading. None while it reads.
    blocked_at: Option<u64>,
    read_closed: bool,
    /// The end of a throttle time. Until then, the connection neither reads nor starts requests.
    muted: Option<Pin<Box<Sleep>>>,
    /// During shutdown, also the time of the last send.
    last_read: Instant,
    idle: Pin<Box<Sleep>>,
    stop: Pin<Box<dyn Future<Output = ()> + Send>>,
    stopping: bool,
}

/// Drives a connection until it closes. When `stop` becomes true, it finishes the pending requests and closes.
pub(super) async fn run<S: Service>(
    stream: Stream,
    service: Arc<S>,
    peer: Arc<Peer>,
    state: Arc<ConnectionState>,
    limits: Arc<Limits>,
    stop: watch::Receiver<bool>,
) {
    service.opened(&peer);
    let mut connection = Connection::new(stream, service, peer, state, limits, stop);
    if let Err(ended) = std::future::poll_fn(|cx| connection.poll(cx)).await {
        connection.log(&ended);
    }
    connection.service.closed(&connection.peer);
}

impl<S: Service> Connection<S> {
    fn new(
        stream: Stream,
        service: Arc<S>,
        peer: Arc<Peer>,
        state: Arc<ConnectionState>,
        limits: Arc<Limits>,
        mut stop: watch::Receiver<bool>,
    ) -> Connection<S> {
        Connection {
            stream,
            service,
            peer,
            state,
            frame_reader: FrameReader::new(Arc::clone(&limits.bytes), limits.request_bytes_max),
            frames: VecDeque::new(),
            requests: VecDeque::new(),
            outbox: Outbox::default(),
            unsent: VecDeque::new(),
            wait_rounds: Default::default(),
            blocked_at: None,
            read_closed: false,
            muted: None,
            last_read: Instant::now(),
            idle: Box::pin(tokio::time::sleep(limits.idle_max)),
            // A dropped sender also means stop.
            stop: Box::pin(async move { drop(stop.wait_for(|stop| *stop).await) }),
            stopping: false,
            limits,
        }
    }

    fn log(&self, ended: &Ended) {
        let peer = self.peer.address;
        match ended {
            Ended::Stream(error) => debug!(%peer, %error, "connection lost"),
            Ended::Idle => debug!(%peer, "closing an idle connection"),
            Ended::Evicted(eviction) => self.service.refused(self.peer.listener, Some(peer), &eviction.refusal()),
            Ended::Frame(_) | Ended::Request(_) => {
                let refusal = Refusal::Invalid(ended.to_string());
                self.service.refused(self.peer.listener, Some(peer), &refusal);
            }
        }
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Ended>> {
        if let Poll::Ready(evict) = self.state.poll_evicted(cx) {
            return Poll::Ready(Err(Ended::Evicted(evict)));
        }
        for _ in 0..ROUNDS_MAX {
            let mut progress = self.poll_requests(cx)?;
            progress |= self.start_requests();
            progress |= self.poll_send(cx)?;
            if self.is_finished() {
                return Pin::new(&mut self.stream).poll_shutdown(cx).map_err(Ended::Stream);
            }
            progress |= self.poll_stop(cx) | self.poll_unmute(cx) | self.poll_read(cx)?;
            if !progress {
                return self.poll_idle(cx);
            }
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }

    fn is_finished(&self) -> bool {
        let nothing_more = self.read_closed || self.stopping;
        nothing_more && self.frames.is_empty() && self.requests.is_empty() && self.outbox.is_empty()
    }

    fn poll_stop(&mut self, cx: &mut Context<'_>) -> bool {
        if !self.stopping && self.stop.as_mut().poll(cx).is_ready() {
            self.stopping = true;
            self.last_read = Instant::now();
            self.frames.clear();
            return true;
        }
        false
    }

    /// Mutes the connection if the request has a throttle time.
    fn mute_for(&mut self, ticket: &S::Ticket) {
        let Some(end) = self.service.muted_until(ticket) else { return };
        if end > self.muted.as_ref().map_or_else(Instant::now, |muted| muted.deadline()) {
            self.muted = Some(Box::pin(tokio::time::sleep_until(end)));
        }
    }

    fn poll_unmute(&mut self, cx: &mut Context<'_>) -> bool {
        let has_ended = self.muted.take_if(|muted| muted.as_mut().poll(cx).is_ready()).is_some();
        if has_ended {
            // The throttle time counts neither as idle time nor as the time of a slow request.
            self.last_read = Instant::now();
        }
        has_ended
    }

    /// Starts requests. A working request blocks the requests behind it; a settling one does not.
    fn start_requests(&mut self) -> bool {
        let mut progress = false;
        let mut unsent_bytes = self.outbox.len() + self.requests.iter().map(Request::response_bytes).sum::<usize>();
        while self.requests.len() < IN_FLIGHT_MAX
            && unsent_bytes < UNSENT_BYTES_MAX
            && self.muted.is_none()
            && !matches!(self.requests.back(), Some(Request { state: InFlight::Working(_), .. }))
            && let Some(frame) = self.frames.pop_front()
        {
            let begun = Instant::now();
            let (ticket, started) = self.service.start(&self.peer, frame.bytes);
            self.mute_for(&ticket);
            let work = matches!(started, Started::Working(_)).then(|| Charge::of(&self.limits.requests, 1));
            let bytes = (!matches!(started, Started::Waiting(_))).then_some(frame.charge);
            let state = match started {
                Started::Done(done) => InFlight::Done(done),
                Started::Settling(pending) => InFlight::Settling(pending),
                Started::Working(pending) | Started::Asking(pending) | Started::Waiting(pending) => {
                    InFlight::Working(pending)
                }
            };
            // All waiting frames arrived with the last read.
            let timing = Timing::started(self.last_read, begun, Instant::now());
            let mut request = Request { state, ticket, timing, work, bytes };
            request.await_followers();
            unsent_bytes += request.response_bytes();
            self.requests.push_back(request);
            progress = true;
        }
        progress
    }

    /// Polls the first request, whose response is sent next, and the last one, which may block the requests behind it.
    fn poll_requests(&mut self, cx: &mut Context<'_>) -> Result<bool, Ended> {
        let mut progress = false;
        if self.requests.len() > 1
            && let Some(last) = self.requests.back_mut()
            // Otherwise the task would spin while the first request waits.
            && !matches!(last.state, InFlight::Done(_))
        {
            progress |= last.poll(cx);
        }
        while self.requests.front_mut().is_some_and(|first| first.poll(cx)) {
            let Some(Request { state: InFlight::Done(done), ticket, timing, .. }) = self.requests.pop_front() else {
                break;
            };
            self.respond(done, ticket, timing)?;
            progress = true;
        }
        if self.requests.is_empty() && self.requests.capacity() > 0 && self.frames.is_empty() {
            self.requests = VecDeque::new();
        }
        Ok(progress)
    }

    fn respond(&mut self, done: Done, ticket: S::Ticket, mut timing: Timing) -> Result<(), Ended> {
        timing.turn = Instant::now();
        self.mute_for(&ticket);
        match done {
            Done::Response(mut response) => {
                let notes = std::mem::take(&mut response.notes);
                if notes.ends_connection {
                    self.read_closed = true;
                    self.frames.clear();
                }
                let bytes = response.len();
                let memory = Charge::of(&self.limits.responses, response.memory_bytes());
                self.outbox.push(response);
                let end = self.outbox.added();
                self.unsent.push_back(Unsent { ticket, timing, notes, bytes, end, memory });
            }
            Done::NoResponse => {
                timing.sent = timing.turn;
                let finish = Finish { timing, notes: Notes::default(), response_bytes: 0 };
                self.service.finished(&self.peer, ticket, &finish);
            }
            Done::Close(reason) => return Err(Ended::Request(reason)),
            Done::Replicating(_) => unreachable!("a request that waits for the followers is not done"),
        }
        Ok(())
    }

    /// Reports the responses that were sent completely.
    fn finish_sent(&mut self) {
        let sent = self.outbox.sent();
        if self.unsent.front().is_none_or(|first| first.end > sent) {
            return;
        }
        let now = Instant::now();
        self.state.used(now);
        while let Some(Unsent { ticket, mut timing, notes, bytes, .. }) =
            self.unsent.pop_front_if(|first| first.end <= sent)
        {
            timing.sent = now;
            let finish = Finish { timing, notes, response_bytes: bytes };
            self.service.finished(&self.peer, ticket, &finish);
        }
        if self.unsent.is_empty() {
            self.unsent = VecDeque::new();
        }
    }

    fn poll_send(&mut self, cx: &mut Context<'_>) -> Result<bool, Ended> {
        if self.outbox.is_empty() {
            return Ok(false);
        }
        let before = self.outbox.sent();
        let sent = self.outbox.poll_send(&mut self.stream, cx);
        if self.stopping && self.outbox.sent() > before {
            self.last_read = Instant::now();
        }
        self.finish_sent();
        self.note_responses();
        match sent {
            Poll::Ready(sent) => sent.map(|()| true).map_err(Ended::Stream),
            Poll::Pending => Ok(false),
        }
    }

    /// Publishes the client's read rate while the socket buffer is full.
    fn note_responses(&mut self) {
        if self.outbox.is_empty() {
            if self.blocked_at.take().is_some() {
                self.state.responses.note(0, 0, 0);
            }
            return;
        }
        let now_us = self.state.us(Instant::now());
        let blocked_at = *self.blocked_at.get_or_insert(self.outbox.sent());
        let held_bytes = self.unsent.iter().map(|unsent| unsent.memory.units()).sum();
        self.state.responses.note(held_bytes, self.outbox.sent() - blocked_at, now_us);
        self.state.responses.set_awaiting(!self.outbox.awaits_disk(), || now_us);
    }

    /// Reads more data, unless requests are waiting already.
    fn poll_read(&mut self, cx: &mut Context<'_>) -> Result<bool, Ended> {
        let reads_on = !self.read_closed
            && !self.stopping
            && self.muted.is_none()
            && self.frames.is_empty()
            && self.requests.len() < IN_FLIGHT_MAX
            && self.has_capacity(cx);
        self.state.request.set_awaiting(reads_on, || self.state.us(Instant::now()));
        if !reads_on {
            return Ok(false);
        }
        let Connection { stream, frame_reader, frames, .. } = self;
        let read = SCRATCH.with_borrow_mut(|scratch| frame_reader.poll_read(stream, cx, scratch, frames));
        let Poll::Ready(bytes) = read else { return Ok(false) };
        self.read_closed = bytes? == 0;
        self.last_read = Instant::now();
        self.state.used(self.last_read);
        self.note_request();
        Ok(true)
    }

    /// Publishes the progress of a partially received request.
    fn note_request(&self) {
        let now_us = self.state.us(self.last_read);
        if !self.frames.is_empty() {
            self.state.request.note(0, 0, now_us);
        }
        let (held_bytes, arrived_bytes) = self.frame_reader.unfinished();
        self.state.request.note(held_bytes, arrived_bytes, now_us);
    }

    /// Whether the budgets allow reading more. Memory that is already allocated for a request can always be filled.
    fn has_capacity(&mut self, cx: &mut Context<'_>) -> bool {
        if self.frame_reader.has_memory(SCRATCH_BYTES) {
            return true;
        }
        let (held_bytes, _) = self.frame_reader.unfinished();
        let need = if held_bytes < SMALL_BYTES_MAX { Need::Small } else { Need::Large };
        let [bytes, requests] = &mut self.wait_rounds;
        self.limits.bytes.poll_capacity(cx, bytes, need).is_ready()
            && self.limits.requests.poll_capacity(cx, requests, Need::Large).is_ready()
    }

    /// Called when no progress is possible: waits for the idle timeout.
    fn poll_idle(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Ended>> {
        if self.frames.is_empty() && self.frames.capacity() > 0 {
            self.frames = VecDeque::new();
        }
        // A connection with a pending request is not idle, and the request wakes the task.
        if !self.requests.is_empty() {
            return Poll::Pending;
        }
        let allowed = match self.frame_reader.is_inside_frame() && self.muted.is_none() {
            _ if self.stopping => STOP_STALL,
            true => STALL,
            false => self.limits.idle_max,
        };
        let deadline = self.last_read + allowed.min(self.limits.idle_max);
        // A reset after each read would be slow, so a timer that is too early first expires.
        if self.idle.deadline() < deadline {
            ready!(self.idle.as_mut().poll(cx));
        }
        if self.idle.deadline() != deadline {
            self.idle.as_mut().reset(deadline);
        }
        self.idle.as_mut().poll(cx).map(|()| Err(Ended::Idle))
    }
}

impl<T> Request<T> {
    /// Returns the size of the response, or 0 while it is unknown.
    fn response_bytes(&self) -> usize {
        match &self.state {
            InFlight::Done(Done::Response(response)) => response.len(),
            _ => 0,
        }
    }

    /// Continues a request whose work ended with [`Done::Replicating`].
    fn await_followers(&mut self) {
        self.state = match std::mem::replace(&mut self.state, InFlight::Done(Done::NoResponse)) {
            InFlight::Done(Done::Replicating(replicating)) => {
                self.bytes.iter_mut().for_each(|charge| charge.reduce(replicating.appended_bytes));
                InFlight::Settling(replicating.response)
            }
            state => state,
        };
    }

    /// Returns true when the request is done.
    fn poll(&mut self, cx: &mut Context<'_>) -> bool {
        let pending = match &mut self.state {
            InFlight::Done(_) => return true,
            InFlight::Settling(pending) | InFlight::Working(pending) => pending,
        };
        match pending.as_mut().poll(cx) {
            Poll::Ready(done) => {
                self.state = InFlight::Done(done);
                self.work = None;
                self.timing.done = Instant::now();
                self.await_followers();
                self.poll(cx)
            }
            Poll::Pending => false,
        }
    }
}
