//! Responses that are not pages.

use axum::body::Body;
use axum::http::{HeaderName, HeaderValue, StatusCode, header};
use axum::response::Response;
use serde::Serialize;

use crate::urls::Url;

/// The media type of server-sent events.
pub(crate) const EVENT_STREAM: &str = "text/event-stream";

/// Returns a response with a body.
pub(crate) fn response(status: StatusCode, media_type: &str, body: impl Into<Body>) -> Response {
    let mut response = Response::new(body.into());
    *response.status_mut() = status;
    with_header(response, header::CONTENT_TYPE, media_type)
}

/// Adds a header, unless the value contains a control character.
pub(crate) fn with_header(mut response: Response, name: HeaderName, value: &str) -> Response {
    if let Ok(value) = HeaderValue::from_str(value) {
        response.headers_mut().append(name, value);
    }
    response
}

/// Returns a value as JSON.
pub(crate) fn json(status: StatusCode, value: &impl Serialize) -> Response {
    match serde_json::to_string(value) {
        Ok(text) => response(status, "application/json", text + "\n"),
        Err(error) => response(StatusCode::INTERNAL_SERVER_ERROR, "text/plain", error.to_string()),
    }
}

/// Sends the browser to a page, with a GET request.
pub(crate) fn redirect(url: Url) -> Response {
    with_header(response(StatusCode::SEE_OTHER, "text/plain", ""), header::LOCATION, &url.to_string())
}

/// Returns a file that the browser saves and never displays.
pub(crate) fn attachment(file_name: &str, media_type: &str, body: impl Into<Body>) -> Response {
    let file_name = file_name.replace(|c: char| !c.is_ascii_alphanumeric() && !"._-".contains(c), "_");
    let disposition = format!("attachment; filename=\"{file_name}\"");
    with_header(response(StatusCode::OK, media_type, body), header::CONTENT_DISPOSITION, &disposition)
}
