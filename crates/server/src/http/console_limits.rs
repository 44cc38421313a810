//! The limits of the console's requests. They leave connections and cores for metrics, health checks and Kafka clients.

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use axum::Router;
use axum::body::{Body, HttpBody};
use axum::extract::{Request, State};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use futures::StreamExt;
use http_body_util::Limited;
use hyper::service::Service;
use hyper_util::service::TowerToHyperService;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout_at};

use super::connections::CONNECTIONS_MAX;
use super::serve::holding;
use crate::long_work;

/// The limit for requests in progress, including their responses.
const REQUESTS_MAX: usize = CONNECTIONS_MAX * 3 / 4;
/// The largest body, in bytes. A form triples a message of 1 MiB at worst.
const BODY_BYTES_MAX: usize = 4 << 20;
const BODY_TIMEOUT: Duration = Duration::from_secs(10);

struct Console {
    routes: TowerToHyperService<Router>,
    requests: Arc<Semaphore>,
    /// The handlers that can compute at the same time.
    turns: Semaphore,
}

/// Passes all requests that `routes` does not know to the console.
pub(super) fn with_console(routes: Router, console: Router) -> Router {
    let cores = tokio::runtime::Handle::current().metrics().num_workers();
    let (requests, turns) = (Arc::new(Semaphore::new(REQUESTS_MAX)), Semaphore::new((cores / 2).clamp(1, 4)));
    let console = Arc::new(Console { routes: TowerToHyperService::new(console), requests, turns });
    routes.fallback_service(Router::new().fallback(respond).with_state(console))
}

async fn respond(State(console): State<Arc<Console>>, request: Request) -> Response {
    let Ok(place) = Arc::clone(&console.requests).try_acquire_owned() else {
        let refusal =
            refusal(StatusCode::SERVICE_UNAVAILABLE, "The console has too many requests. Try again in a second.");
        return ([(header::RETRY_AFTER, "1")], refusal).into_response();
    };
    if request.body().size_hint().lower() > BODY_BYTES_MAX as u64 {
        return refusal(StatusCode::PAYLOAD_TOO_LARGE, "The body of the request exceeds 4 MiB.");
    }
    let Ok(response) = in_turns(console.routes.call(request.map(limited)), &console.turns).await;
    holding(response, place)
}

fn refusal(status: StatusCode, reason: &str) -> Response {
    let headers = [(header::CONNECTION, "close"), (header::X_CONTENT_TYPE_OPTIONS, "nosniff")];
    (status, headers, format!("{reason}\n")).into_response()
}

/// The handler reads the body only after the login, so the limits must travel with it.
fn limited(body: Body) -> Body {
    if body.is_end_stream() {
        return body;
    }
    let (chunks, deadline) =
        (Body::new(Limited::new(body, BODY_BYTES_MAX)).into_data_stream(), Instant::now() + BODY_TIMEOUT);
    Body::from_stream(futures::stream::try_unfold(chunks, move |mut chunks| async move {
        let chunk = timeout_at(deadline, chunks.next()).await?.transpose().map_err(io::Error::other)?;
        Ok::<_, io::Error>(chunk.map(|chunk| (chunk, chunks)))
    }))
}

/// Polls a handler only during a turn, while another thread serves the worker's tasks. A page can compute for many milliseconds.
async fn in_turns<F: Future>(handler: F, turns: &Semaphore) -> F::Output {
    let mut handler = pin!(handler);
    loop {
        let turn = turns.acquire().await;
        let polled =
            std::future::poll_fn(|cx| Poll::Ready(long_work::run_blocking(|| handler.as_mut().poll(cx)))).await;
        drop(turn);
        match polled {
            Poll::Ready(output) => return output,
            Poll::Pending => futures::pending!(),
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use http_body_util::BodyExt;

    use super::*;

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
