//! The responses to requests that exceed a [limit](super::limits) of the listener.

use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde_json::json;

/// Why the listener has refused a request.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Refusal {
    Busy,
    LargeBody,
    TooManyWatches,
}

impl Refusal {
    /// Returns the response for a browser or a scraper.
    pub(super) fn into_text(self) -> Response {
        self.response("text/plain; charset=utf-8", format!("{}\n", self.message()))
    }

    /// Returns the response for the JSON API, in the shape of its other errors.
    pub(super) fn into_json(self) -> Response {
        let (_, error) = self.status_and_name();
        self.response("application/json", json!({ "error": error, "message": self.message() }).to_string())
    }

    fn status_and_name(self) -> (StatusCode, &'static str) {
        match self {
            Refusal::Busy | Refusal::TooManyWatches => (StatusCode::SERVICE_UNAVAILABLE, "SERVICE_UNAVAILABLE"),
            Refusal::LargeBody => (StatusCode::PAYLOAD_TOO_LARGE, "PAYLOAD_TOO_LARGE"),
        }
    }

    fn message(self) -> &'static str {
        match self {
            Refusal::Busy => {
                "The broker has too many requests or too large responses. Try again in a second, or with a smaller limit."
            }
            Refusal::LargeBody => "The body of the request exceeds 4 MiB.",
            Refusal::TooManyWatches => "The broker has too many watches. Close some, or use another.",
        }
    }

    fn response(self, content_type: &'static str, body: String) -> Response {
        let (status, _) = self.status_and_name();
        let headers = [
            (header::CONNECTION, "close"),
            (header::CONTENT_TYPE, content_type),
            (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
            (header::CONTENT_SECURITY_POLICY, "default-src 'none'; frame-ancestors 'none'"),
        ];

        let mut response = (status, headers, body).into_response();
        if self == Refusal::Busy {
            response.headers_mut().insert(header::RETRY_AFTER, HeaderValue::from_static("1"));
        }
        response
    }
}
