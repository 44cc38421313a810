//! Metrics and health checks. They need no login, so they contain no names and no errors.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::Full;
use hyper::header::CONTENT_TYPE;
use hyper::{Response, StatusCode};
use net::http::{Limits, accept_all};
use tokio::net::TcpListener;

use client::now_ms;

const JSON: &str = "application/json";
const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";
const LIMITS: Limits = Limits {
    connections_max: 32,
    header_timeout: Duration::from_secs(120),
    header_bytes_max: 16 << 10,
    headers_max: 100,
    stall_timeout_ms: None,
    lifetime: None,
};

/// The figures of a runner.
#[derive(Clone, Default)]
pub struct Metrics(Arc<Mutex<Figures>>);

#[derive(Default)]
struct Figures {
    is_standby: bool,
    steps: u64,
    step_time: Duration,
    restarts: u64,
    /// Of the oldest view.
    as_of_ms: Option<i64>,
}

impl Metrics {
    /// Answers `/metrics`, `/health/live` and `/health/ready`. Never returns.
    pub async fn serve(self, listener: TcpListener) {
        accept_all(listener, LIMITS, |stream, connection| {
            let metrics = self.clone();
            let served =
                connection.serve(stream, move |request| std::future::ready(metrics.answer(request.uri().path())));
            async move { drop(served.await) }
        })
        .await;
    }

    pub(super) fn add_step(&self, duration: Duration, as_of_ms: impl Iterator<Item = Option<i64>>) {
        let mut figures = self.figures();
        figures.steps += 1;
        figures.step_time += duration;
        figures.as_of_ms = as_of_ms.min().flatten();
    }

    pub(super) fn add_restart(&self) {
        self.figures().restarts += 1;
    }

    pub(super) fn set_standby(&self, is_standby: bool) {
        let mut figures = self.figures();
        figures.is_standby = is_standby;
        figures.as_of_ms = None;
    }

    fn figures(&self) -> MutexGuard<'_, Figures> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn answer(&self, path: &str) -> Response<Full<Bytes>> {
        let figures = self.figures();
        let (status, kind, body) = match path {
            "/metrics" => (StatusCode::OK, OPEN_METRICS, figures.text()),
            "/health/live" => (StatusCode::OK, JSON, r#"{"status":"live"}"#.into()),
            "/health/ready" if figures.is_standby || figures.steps > 0 => {
                (StatusCode::OK, JSON, r#"{"status":"ready"}"#.into())
            }
            "/health/ready" => (StatusCode::SERVICE_UNAVAILABLE, JSON, r#"{"status":"not ready"}"#.into()),
            _ => (StatusCode::NOT_FOUND, JSON, r#"{"error":"try /metrics"}"#.into()),
        };
        Response::builder().status(status).header(CONTENT_TYPE, kind).body(body.into()).expect("the header is valid")
    }
}

impl Figures {
    fn text(&self) -> String {
        let age = self.as_of_ms.map(|as_of_ms| (now_ms() - as_of_ms).max(0) as f64 / 1000.0);
        let families = [
            ("standby", "gauge", "Whether another runner has the views", Some(self.is_standby.into())),
            ("age_seconds", "gauge", "The age of the oldest view, once each has its first rows", age),
            ("steps", "counter", "Committed steps", Some(self.steps as f64)),
            (
                "step_seconds",
                "counter",
                "The time of these steps, with their commits",
                Some(self.step_time.as_secs_f64()),
            ),
            (
                "restarts",
                "counter",
                "New starts from the topics, after a change or a failure",
                Some(self.restarts as f64),
            ),
        ];

        let mut text = String::new();
        for (name, kind, help, value) in families {
            let suffix = if kind == "counter" { "_total" } else { "" };
            text += &format!("# HELP yeoul_views_{name} {help}.\n# TYPE yeoul_views_{name} {kind}\n");
            text.extend(value.map(|value| format!("yeoul_views_{name}{suffix} {value}\n")));
        }
        text + "# EOF\n"
    }
}
