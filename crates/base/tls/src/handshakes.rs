//! The threads for a listener's handshakes. Their signatures need up to a millisecond each, which would delay the
//! requests of other connections.

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::runtime::{Builder, Handle};
use tokio::sync::{Semaphore, oneshot};

/// The limit for handshakes in progress on a listener. Each can hold 64 KiB of a message.
const PLACES: usize = 2048;
/// While other handshakes wait for a place, a handshake loses its place after this time.
const PATIENCE: Duration = Duration::from_secs(1);
/// The scheduler prefers the threads that serve requests.
const NICENESS: i32 = 5;
/// A listener has a thread for this many cores, so that a storm of handshakes leaves most cores to the requests.
const CORES_PER_THREAD: usize = 4;
const THREADS_MAX: usize = 8;

/// Runs a limited number of handshakes on threads that end when this value and its siblings are dropped.
///
/// The sockets stay registered with the runtime that accepted them, so they need not move back.
#[derive(Debug)]
pub struct Handshakes {
    threads: Arc<[HandshakeThread]>,
    /// The threads take turns.
    started_count: AtomicUsize,
    places: Semaphore,
    waiting: Arc<AtomicUsize>,
}

/// Dropping it ends the thread.
#[derive(Debug)]
struct HandshakeThread {
    runtime: Handle,
    _stop: oneshot::Sender<()>,
}

impl HandshakeThread {
    fn start() -> io::Result<HandshakeThread> {
        let runtime = Builder::new_current_thread().enable_time().build()?;
        let handle = runtime.handle().clone();
        let (stop, stopped) = oneshot::channel();
        std::thread::Builder::new().name("tls-handshakes".into()).spawn(move || {
            host::os::lower_thread_priority(NICENESS);
            let _ = runtime.block_on(stopped);
        })?;
        Ok(HandshakeThread { runtime: handle, _stop: stop })
    }
}

impl Handshakes {
    /// Starts the threads.
    ///
    /// # Errors
    /// If the operating system has no thread or file descriptor left.
    pub fn start() -> io::Result<Handshakes> {
        Handshakes::with_places(PLACES)
    }

    pub(crate) fn with_places(places: usize) -> io::Result<Handshakes> {
        let count = (host::cores() / CORES_PER_THREAD).clamp(1, THREADS_MAX);
        let threads = (0..count).map(|_| HandshakeThread::start()).collect::<io::Result<_>>()?;
        Ok(Handshakes::on(threads, places))
    }

    fn on(threads: Arc<[HandshakeThread]>, places: usize) -> Handshakes {
        Handshakes { threads, started_count: 0.into(), places: Semaphore::new(places), waiting: Arc::default() }
    }

    /// Returns separate places on the same threads, so that stalled handshakes of one kind leave room for those of
    /// another.
    pub fn sibling(&self) -> Handshakes {
        Handshakes::on(Arc::clone(&self.threads), PLACES)
    }

    /// Runs a handshake on a thread. Dropping the future ends the handshake.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        handshake: impl Future<Output = T> + Send + 'static,
    ) -> io::Result<T> {
        let waiter = Waiter::new(&self.waiting);
        let _place = self.places.acquire().await.map_err(io::Error::other)?;
        drop(waiter);

        let (mut done, result) = oneshot::channel();
        let waiting = Arc::clone(&self.waiting);
        let turn = self.started_count.fetch_add(1, Ordering::Relaxed) % self.threads.len();
        self.threads[turn].runtime.spawn(async move {
            let mut handshake = pin!(handshake);
            loop {
                tokio::select! {
                    biased;
                    () = done.closed() => return,
                    value = &mut handshake => return drop(done.send(value)),
                    () = tokio::time::sleep(PATIENCE) => if waiting.load(Ordering::Relaxed) > 0 { return },
                }
            }
        });

        let displaced = "the TLS handshake took too long while other handshakes were waiting";
        result.await.map_err(|_| io::Error::new(io::ErrorKind::TimedOut, displaced))
    }
}

/// Counts a handshake as waiting until it is dropped.
struct Waiter<'a>(&'a AtomicUsize);

impl Waiter<'_> {
    fn new(waiting: &AtomicUsize) -> Waiter<'_> {
        waiting.fetch_add(1, Ordering::Relaxed);
        Waiter(waiting)
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}
