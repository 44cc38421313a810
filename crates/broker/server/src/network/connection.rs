//! A connection: receives frames, starts requests in order, and sends the responses in the same order.
//!
//! One small task drives each connection. An idle connection holds no buffers: all connections of a thread share one
//! read buffer, and only pending requests have futures.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use net::{Charge, Frame, FrameReader, Need, ReadError, Stream, WaitTicket};
use tasks::watch;
use thiserror::Error;
use tokio::io::AsyncWrite;
use tokio::time::{Instant, Sleep};
use tracing::debug;

use super::connection_state::{ConnectionState, Eviction};
use super::frame_error::FrameError;
use super::limits::Limits;
use super::outbox::Outbox;
use super::request::Request;
use super::response::Notes;
use super::service::{CloseReason, Done, Held, Peer, Refusal, Service};
use super::timing::{Finish, FollowerWait, Timing, Unsent};

/// The size of a read, unless a large frame is being received.
const SCRATCH_BYTES: usize = 16 * 1024;
/// The limit for pending requests of a connection.
const IN_FLIGHT_MAX: usize = 64;
/// While more bytes than this are unsent, no further request of the connection is started.
const UNSENT_BYTES_MAX: usize = 1024 * 1024;
/// A request that holds less memory than this can use the reserve for small requests.
const SMALL_BYTES_MAX: usize = 64 * 1024;
/// While its client blocks a connection, it reads this far ahead, so that it notices when the client leaves.
const READ_AHEAD_BYTES_MAX: usize = 64 * 1024;
/// A request whose results need less memory than this can use their reserve.
const SMALL_RESULT_BYTES_MAX: usize = 4 * 1024;
/// Results are huge above this fraction of their budget.
const HUGE_SHARE: usize = 8;
/// A request with huge results checks in this interval whether their memory is free.
const RESULTS_PAUSE: Duration = Duration::from_millis(10);
/// A connection is closed if a started frame receives no bytes for this long.
const STALL: Duration = Duration::from_secs(60);
/// During shutdown, a connection is closed if the client reads none of its responses for this long.
const STOP_STALL: Duration = Duration::from_millis(500);
/// The rounds before the task yields to other tasks of the thread.
const ROUNDS_MAX: usize = 32;

thread_local! {
    static SCRATCH: RefCell<Box<[u8]>> = RefCell::new(vec![0; SCRATCH_BYTES].into());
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
    /// For the budgets of frames, of requests in progress and of results.
    wait_tickets: [WaitTicket; 3],
    /// The estimate of the first frame, while it waits for the budget of results.
    awaited_result_bytes: Option<usize>,
    /// The number of bytes sent when the client stopped reading. None while it reads.
    blocked_at: Option<u64>,
    read_closed: bool,
    /// The end of a throttle time, or of a pause for memory.
    /// Until then, the connection neither reads nor starts requests.
    muted: Option<Pin<Box<Sleep>>>,
    /// The wait of the first frame: see [`Service::hold`].
    held: Option<Held>,
    /// During shutdown, also the time of the last send.
    last_read: Instant,
    follower_wait: FollowerWait,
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
            wait_tickets: Default::default(),
            awaited_result_bytes: None,
            blocked_at: None,
            read_closed: false,
            muted: None,
            held: None,
            last_read: Instant::now(),
            follower_wait: FollowerWait::default(),
            idle: Box::pin(tokio::time::sleep(limits.idle_max)),
            // A dropped sender also means stop.
            stop: Box::pin(async move { drop(stop.wait_for(|stop| *stop).await) }),
            stopping: false,
            limits,
        }
    }

    fn log(&self, ended: &Ended) {
        let peer = self.peer.address;
        let principal = &self.peer.identity.principal;
        let refused = |refusal| self.service.refused(self.peer.listener, Some(peer), Some(principal), &refusal);
        match ended {
            Ended::Stream(error) => debug!(%peer, %error, "connection lost"),
            Ended::Idle => debug!(%peer, "closing an idle connection"),
            Ended::Evicted(eviction) => refused(eviction.refusal()),
            Ended::Frame(_) | Ended::Request(_) => refused(Refusal::Invalid(ended.to_string())),
        }
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Ended>> {
        if let Poll::Ready(evict) = self.state.poll_evicted(cx) {
            return Poll::Ready(Err(Ended::Evicted(evict)));
        }
        for _ in 0..ROUNDS_MAX {
            let mut progress = self.poll_requests(cx)?;
            progress |= self.start_requests(cx);
            progress |= self.poll_send(cx)?;
            if self.is_finished() {
                return Pin::new(&mut self.stream).poll_shutdown(cx).map_err(Ended::Stream);
            }
            progress |= self.poll_stop(cx) | self.poll_unmute(cx) | self.poll_read(cx)? | self.hurry()?;
            if !progress {
                self.note_parked();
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

    /// Starts requests. An exclusive request or a long poll blocks the requests behind it; a pipelined request does
    /// not.
    fn start_requests(&mut self, cx: &mut Context<'_>) -> bool {
        let mut progress = false;
        let mut unsent_bytes = self.unsent_bytes();
        while self.requests.len() < IN_FLIGHT_MAX
            && unsent_bytes < UNSENT_BYTES_MAX
            && self.muted.is_none()
            && !self.requests.back().is_some_and(Request::blocks_others)
            && !self.is_held(cx)
            && let Some((frame, results)) = self.next_frame(cx)
        {
            let begun = Instant::now();
            let (ticket, started) = self.service.start(&self.peer, frame.bytes);
            self.mute_for(&ticket);
            // The frame arrived with the last read, unless the connection has read ahead.
            let timing = Timing::started(self.last_read, begun, Instant::now());
            let mut request = Request::new(started, ticket, timing, frame.charge, results, &self.limits);
            // A result that is ready must count before the next request starts.
            request.poll(cx);
            unsent_bytes += request.response_bytes();
            self.requests.push_back(request);
            progress = true;
        }
        progress
    }

    fn is_held(&mut self, cx: &mut Context<'_>) -> bool {
        if self.held.is_none() {
            self.held = self.frames.front().and_then(|frame| self.service.hold(&self.peer, &frame.bytes));
        }
        self.held.take_if(|held| held.as_mut().poll(cx).is_ready());
        self.held.is_some()
    }

    fn unsent_bytes(&self) -> usize {
        self.outbox.len() + self.requests.iter().map(Request::response_bytes).sum::<usize>()
    }

    /// Returns the next frame with the memory for its results. None while that memory is not free.
    fn next_frame(&mut self, cx: &mut Context<'_>) -> Option<(Frame, Charge)> {
        let frame = self.frames.front()?;
        let bytes = match self.awaited_result_bytes.map_or_else(|| self.service.estimate(&self.peer, &frame.bytes), Ok)
        {
            Ok(bytes) => bytes,
            Err(reason) => {
                self.log(&Ended::Request(reason));
                self.close_after_responses();
                return None;
            }
        };
        let results = self.charge_results(cx, bytes);
        self.awaited_result_bytes = results.is_none().then_some(bytes);
        let results = results?;
        Some((self.frames.pop_front()?, results))
    }

    fn close_after_responses(&mut self) {
        self.read_closed = true;
        self.frames.clear();
    }

    fn charge_results(&mut self, cx: &mut Context<'_>, bytes: usize) -> Option<Charge> {
        let results = &self.limits.results;
        let is_follower = self.peer.is_follower.load(Ordering::Relaxed);
        if !is_follower && self.is_huge(bytes) {
            let charge = Charge::try_of(results, bytes);
            self.muted = charge.is_none().then(|| Box::pin(tokio::time::sleep(RESULTS_PAUSE)));
            return charge;
        }
        let need = if is_follower || bytes < SMALL_RESULT_BYTES_MAX { Need::Small } else { Need::Large };
        results.poll_capacity(cx, &mut self.wait_tickets[2], need).is_ready().then(|| Charge::of(results, bytes))
    }

    /// Whether results would use up the reserve if they exceeded the limit. They must fit completely.
    fn is_huge(&self, result_bytes: usize) -> bool {
        result_bytes > self.limits.results.whole().max() / HUGE_SHARE
    }

    /// Whether the client decides when the next request can start: it has chosen a wait, or must read its responses.
    fn is_blocked_by_client(&self) -> bool {
        self.outbox.len() >= UNSENT_BYTES_MAX
            || self.requests.back().is_some_and(Request::is_long_poll)
            || self.is_blocked_by_group()
    }

    fn is_blocked_by_group(&self) -> bool {
        self.requests.front().is_some_and(Request::is_awaiting_group)
            && (self.requests.len() == IN_FLIGHT_MAX || self.unsent_bytes() >= UNSENT_BYTES_MAX)
    }

    /// Returns the memory of the requests that have not started.
    fn queued_bytes(&self) -> usize {
        self.frame_reader.unfinished().0 + self.frames.iter().map(|frame| frame.charge.units()).sum::<usize>()
    }

    /// Ends waits that the client has given up, or that keep memory from others.
    fn hurry(&mut self) -> Result<bool, Ended> {
        // A group cannot respond early. The requests that have started behind it have taken effect, unless the last one
        // is still at work.
        let is_awaiting_group = self.requests.front().is_some_and(Request::is_awaiting_group);
        if is_awaiting_group && self.read_closed && !self.requests.back().is_some_and(Request::blocks_others) {
            return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
        }
        // The connection could not notice if its client left.
        if self.is_blocked_by_group() && self.queued_bytes() >= READ_AHEAD_BYTES_MAX {
            return Err(Ended::Request(CloseReason(
                "too many requests wait behind a JoinGroup or SyncGroup".to_owned(),
            )));
        }
        let is_hurried = self.requests.back().is_some_and(Request::is_long_poll)
            && (self.read_closed || self.state.take_hurry() || self.queued_bytes() >= READ_AHEAD_BYTES_MAX);
        let was_hurried = self.peer.is_hurried.swap(is_hurried, Ordering::Relaxed);
        Ok(is_hurried && !was_hurried)
    }

    /// Publishes the memory that the connection holds at its client's pace.
    fn note_parked(&self) {
        let is_stuck = self.requests.front().is_some_and(Request::is_awaiting_group)
            || self.awaited_result_bytes.is_some_and(|bytes| self.is_huge(bytes));
        let mut held_bytes = self.unsent.iter().map(|unsent| unsent.results.units()).sum();
        if is_stuck || self.is_blocked_by_client() {
            held_bytes += self.queued_bytes() + self.requests.iter().map(Request::held_bytes).sum::<usize>();
        }

        // A waiting request that does not respond when it is hurried waits for the disk or for another node.
        if !is_stuck && self.unsent.is_empty() {
            self.state.note_compliance();
        }
        if held_bytes == 0 && self.state.parked.held_bytes() == 0 {
            return;
        }

        let now_us = self.state.us(Instant::now());
        self.state.parked.note(held_bytes, self.blocked_at.map_or(0, |at| self.outbox.sent() - at), now_us);
        self.state.parked.set_awaiting(!self.outbox.awaits_disk(), || now_us);
    }

    /// Polls the first request, whose response is sent next, and the last one, which may block the requests behind it.
    fn poll_requests(&mut self, cx: &mut Context<'_>) -> Result<bool, Ended> {
        let mut progress = false;
        if self.requests.len() > 1
            && let Some(last) = self.requests.back_mut()
            // Otherwise the task would spin while the first request waits.
            && !last.is_done()
        {
            progress |= last.poll(cx);
        }

        while self.requests.front_mut().is_some_and(|first| first.poll(cx)) {
            let Some(first) = self.requests.pop_front() else { break };
            self.respond(first)?;
            progress = true;
        }

        if self.requests.is_empty() && self.requests.capacity() > 0 && self.frames.is_empty() {
            self.requests = VecDeque::new();
        }
        Ok(progress)
    }

    fn respond(&mut self, request: Request<S::Ticket>) -> Result<(), Ended> {
        let (done, ticket, mut timing, results) = request.into_parts();
        timing.turn = Instant::now();
        self.mute_for(&ticket);
        match done {
            Done::Response(mut response) => {
                let mut notes = std::mem::take(&mut response.notes);
                notes.behind = self.follower_wait.note(&timing, notes.followers);
                if notes.ends_connection {
                    self.close_after_responses();
                }
                let bytes = response.len();
                let memory = Charge::of(&self.limits.responses, response.memory_bytes());
                self.outbox.push(response);
                let end = self.outbox.added();
                self.unsent.push_back(Unsent { ticket, timing, notes, bytes, end, memory, results });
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
        let has_room = if self.is_blocked_by_client() {
            self.queued_bytes() < READ_AHEAD_BYTES_MAX
        } else {
            self.frames.is_empty() && self.requests.len() < IN_FLIGHT_MAX
        };
        let reads_on = !self.read_closed && !self.stopping && self.muted.is_none() && has_room && self.has_capacity(cx);
        self.state.request.set_awaiting(reads_on, || self.state.us(Instant::now()));
        if !reads_on {
            return Ok(false);
        }

        let Connection { stream, frame_reader, frames, .. } = self;
        let queued = frames.len();
        let read = SCRATCH.with_borrow_mut(|scratch| frame_reader.poll_read(stream, cx, scratch, frames));
        let Poll::Ready(bytes) = read else { return Ok(false) };
        self.read_closed = bytes? == 0;
        self.last_read = Instant::now();
        self.state.used(self.last_read);
        self.note_request(self.frames.len() > queued);
        Ok(true)
    }

    /// Publishes the progress of a partially received request.
    fn note_request(&self, has_completed_frame: bool) {
        let now_us = self.state.us(self.last_read);
        if has_completed_frame {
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
        let [bytes, requests, _] = &mut self.wait_tickets;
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

        let awaits_rest = self.frame_reader.is_inside_frame() && self.muted.is_none() && !self.is_blocked_by_client();
        let allowed = if self.stopping {
            STOP_STALL
        } else if awaits_rest {
            STALL
        } else {
            self.limits.idle_max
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
