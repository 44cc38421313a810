//! Exports request spans to a collector, as OTLP JSON over HTTP.
//! Without `yeoul.traces.endpoint`, tracing is off and costs nothing.
//!
//! Requests never wait for the collector: spans that it does not accept in time are dropped and counted.

mod otlp;

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use client::http::{Endpoint, Url};
use config::TracesEndpoint;
use host::{Host, Random};
use tokio::sync::mpsc::{Receiver, Sender, channel};

pub(crate) use otlp::RequestSpan;

use crate::meters::LogLimiter;
use crate::node::{Node, Phase};

/// The limit for spans that wait to be sent.
const WAITING_MAX: usize = 4_096;
/// The limit for spans in one export.
const BATCH_MAX: usize = 512;
/// How long an export waits for more spans.
const GATHERING: Duration = Duration::from_secs(1);

/// Sends request spans to the exporter.
pub(crate) struct Tracer {
    sender: Sender<RequestSpan>,
    ratio: f64,
    counts: Arc<Counts>,
}

/// The numbers of sent and dropped spans.
#[derive(Default)]
struct Counts {
    sent: AtomicU64,
    dropped: AtomicU64,
}

impl Tracer {
    /// Starts the exporter, if a collector is configured. Must be called within a tokio runtime.
    pub(crate) fn start(node: &Node) -> Option<Tracer> {
        let config = node.config();
        let endpoint = config.monitoring.traces_endpoint.clone()?;
        let (sender, spans) = channel(WAITING_MAX);
        let counts = Arc::new(Counts::default());
        let exporter = Exporter {
            endpoint,
            node_id: config.node.id,
            host: node.host.clone(),
            counts: Arc::clone(&counts),
            limiter: LogLimiter::default(),
        };
        node.scheduler.spawn("trace-export", Phase::Last, exporter.run(spans));
        Some(Tracer { sender, ratio: config.monitoring.traces_ratio, counts })
    }

    /// Queues a span. Drops it according to the sampling ratio, or if too many spans wait.
    pub(crate) fn offer(&self, random: &dyn Random, span: impl FnOnce() -> RequestSpan) {
        if !is_chosen(self.ratio, random) {
            return;
        }
        if self.sender.try_send(span()).is_err() {
            self.counts.dropped.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Returns the numbers of sent and dropped spans.
    pub(crate) fn counts(&self) -> (u64, u64) {
        (self.counts.sent.load(Ordering::Relaxed), self.counts.dropped.load(Ordering::Relaxed))
    }
}

fn is_chosen(ratio: f64, random: &dyn Random) -> bool {
    // Draw a random number only if the ratio requires it.
    ratio >= 1.0 || (ratio > 0.0 && (random.next_u64() as f64) < ratio * u64::MAX as f64)
}

/// Sends spans in batches.
struct Exporter {
    endpoint: TracesEndpoint,
    node_id: i32,
    host: Host,
    counts: Arc<Counts>,
    limiter: LogLimiter,
}

impl Exporter {
    async fn run(self, mut spans: Receiver<RequestSpan>) {
        let mut batch = Vec::with_capacity(BATCH_MAX);
        while spans.recv_many(&mut batch, BATCH_MAX).await > 0 {
            let gathered =
                async { while batch.len() < BATCH_MAX && spans.recv_many(&mut batch, BATCH_MAX).await > 0 {} };
            // After the timeout, send the spans gathered so far.
            drop(tokio::time::timeout(GATHERING, gathered).await);
            self.send(&batch).await;
            batch.clear();
        }
    }

    async fn post(&self, json: Bytes) -> io::Result<Bytes> {
        let TracesEndpoint { host, port, path } = &self.endpoint;
        Endpoint::new(Url::plain(host, *port, path)?).post_json(json).await?.success()
    }

    async fn send(&self, batch: &[RequestSpan]) {
        let payload = otlp::payload(self.node_id, batch, &mut || self.host.random.next_u64());
        let sent = self.post(payload.into()).await;
        let count = batch.len() as u64;
        match sent {
            Ok(_) => {
                self.counts.sent.fetch_add(count, Ordering::Relaxed);
            }
            Err(error) => {
                self.counts.dropped.fetch_add(count, Ordering::Relaxed);
                if let Some(suppressed) = self.limiter.admit(self.host.clock.monotonic()) {
                    tracing::warn!(%error, spans = count, suppressed, "cannot send spans to the trace collector");
                }
            }
        }
    }
}
