//! The routes and their handlers.

use std::sync::Arc;

use axum::Router;
use axum::extract::{Extension, State};
use axum::http::{StatusCode, header};
use axum::middleware::from_fn_with_state;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use serde::Serialize;

use super::exposure::{Guard, admit};
use super::limits::with_counted_responses;
use crate::monitoring::caches;
use crate::monitoring::metrics::{self, Names};
use crate::monitoring::status::{BrokerStatus, Stage};

/// The preferred format of Prometheus.
const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// Returns the routes of a broker.
pub(super) fn router(status: Arc<BrokerStatus>, guard: Guard) -> Router {
    let reports = Router::new().route("/metrics", get(metrics)).route("/cache", get(cache));
    with_counted_responses(reports)
        .route_layer(from_fn_with_state(Arc::new(guard), admit))
        .route("/health/live", get(live))
        .route("/health/ready", get(ready))
        .route("/health/caught-up", get(caught_up))
        .with_state(status)
}

/// The health of the broker, as JSON.
#[derive(Serialize)]
struct Health {
    status: &'static str,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    reasons: Vec<String>,
}

fn json(status: StatusCode, body: &impl Serialize) -> Response {
    match serde_json::to_string(body) {
        Ok(text) => (status, [(header::CONTENT_TYPE, "application/json")], text + "\n").into_response(),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()).into_response(),
    }
}

async fn live() -> Response {
    json(StatusCode::OK, &Health { status: "live", reasons: Vec::new() })
}

async fn ready(State(status): State<Arc<BrokerStatus>>) -> Response {
    readiness(status.not_ready_reasons())
}

async fn caught_up(State(status): State<Arc<BrokerStatus>>) -> Response {
    readiness(status.not_caught_up_reasons())
}

fn readiness(reasons: Vec<String>) -> Response {
    if reasons.is_empty() {
        json(StatusCode::OK, &Health { status: "ready", reasons })
    } else {
        json(StatusCode::SERVICE_UNAVAILABLE, &Health { status: "not ready", reasons })
    }
}

async fn cache(State(status): State<Arc<BrokerStatus>>, Extension(names): Extension<Names>) -> Response {
    let Stage::Serving(serving) = status.stage() else {
        let reasons = status.not_ready_reasons();
        return json(StatusCode::SERVICE_UNAVAILABLE, &Health { status: "not ready", reasons });
    };
    if names == Names::Hidden {
        let reason = "This path shows names, so it needs a login with a password or a client certificate. See docs/reference/metrics.md.\n";
        return (StatusCode::FORBIDDEN, reason).into_response();
    }
    json(StatusCode::OK, &caches::view(&serving.broker).await)
}

async fn metrics(State(status): State<Arc<BrokerStatus>>, Extension(names): Extension<Names>) -> Response {
    match metrics::scrape(&status, names).await {
        Ok(text) => ([(header::CONTENT_TYPE, OPEN_METRICS)], text).into_response(),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()).into_response(),
    }
}
