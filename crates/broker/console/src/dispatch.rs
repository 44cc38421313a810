//! Checks each request, in a fixed order, and passes it to its route. No handler can skip a check.

use std::io::ErrorKind;
use std::sync::Arc;

use axum::body::{Body, HttpBody};
use axum::extract::Request;
use axum::http::header;
use bytes::Bytes;
use server::monitoring::http::BODY_TIMEOUT;
use server::monitoring::inspection::{BEARER_CHALLENGE, HttpPeer, LoginMode, NoLogin, State};
use subtle::ConstantTimeEq;

use crate::context::Console;
use crate::prelude::*;
use crate::responses::{json, response, with_header};
use crate::routes::{Access, Call, Route, has_body, malformed};
use crate::safety::{has_media_type, is_cross_origin, is_embedded, protect};
use crate::{assets, login, submissions};

/// The largest body of a request without a login.
const PUBLIC_BODY_BYTES_MAX: usize = 64 * 1024;

/// Answers a request.
pub(crate) async fn answer(console: Arc<Console>, request: Request) -> Response {
    let (mut head, body) = request.into_parts();
    if head.method == Method::HEAD {
        head.method = Method::GET;
    }

    let asset = assets::answer(head.uri.path(), head.uri.query().unwrap_or_default(), &head.headers);
    if let Some(asset) = asset
        && head.method == Method::GET
    {
        return protect(asset);
    }

    let Some(peer) = head.extensions.remove::<HttpPeer>() else {
        return protect(response(
            StatusCode::INTERNAL_SERVER_ERROR,
            "text/plain",
            "The request has no peer address.\n",
        ));
    };

    let mut cx = Context::new(console, head, peer);
    let result = serve(&mut cx, body).await;
    protect(result.unwrap_or_else(|error| failure(&cx, &error)))
}

async fn serve(cx: &mut Context, body: Body) -> Result<Response> {
    if let Some(response) = not_serving(cx) {
        let text = t!(cx, "The console is not available at the moment, so this request changed nothing.");
        return Ok(refuse_form(cx, &Error::unavailable(text), body).await.unwrap_or(response));
    }
    check_origin(cx)?;
    login::identify(cx).await?;

    let console = Arc::clone(cx.console());
    let path = cx.head().uri.path().to_owned();
    let path = path.strip_suffix('/').filter(|rest| !rest.is_empty()).unwrap_or(&path);
    let routes = console.routes.matching(path);
    let route = routes.iter().find(|route| route.method == cx.head().method);

    // Demand the login first, so that a stranger cannot tell which paths exist.
    if !cx.is_admitted() && route.is_none_or(|route| route.access != Access::Public) {
        return refuse_form(cx, &login::session_ended(cx), body).await.map_or_else(|| login::demand(cx), Ok);
    }
    let Some(route) = route else { return unmatched(cx, &routes) };
    if route.access == Access::Change {
        cx.require_changes()?;
    }

    check_input_place(cx, route, &body)?;
    let body = checked_body(cx, route, body).await?;

    if route.access == Access::Read && route.method == Method::GET && !cx.is_api() {
        // The navigation shows the problems on each page. A page that needs no figures works without them.
        cx.sample().await.ok();
    }

    let segments = route.parameters(path).unwrap_or_default();
    let segments = segments.into_iter().map(|(key, segment)| (key.to_owned(), segment.to_owned())).collect();
    let handling = handle(cx.clone(), Arc::clone(&route.call), segments, body.clone());
    if cx.is_api() || route.access == Access::Public || !has_body(&route.method) {
        return handling.await;
    }

    let outcome = match form_serial(cx, &body) {
        Some(serial) if route.access == Access::Change => {
            submissions::apply_once(cx, serial, &body, Box::pin(handling)).await
        }
        Some(_) => handling.await,
        None => Ok(submissions::expired_page(cx, &body)),
    };
    outcome.or_else(|error| submissions::page_with_input(cx, &error, &body).ok_or(error))
}

/// Answers a form that reaches no route. Returns `None` unless the request has typed text to keep.
async fn refuse_form(cx: &Context, error: &Error, body: Body) -> Option<Response> {
    if cx.is_api() || cx.head().method != Method::POST {
        return None;
    }
    let body = net::http::read_body(body, PUBLIC_BODY_BYTES_MAX, BODY_TIMEOUT).await.ok()?;
    submissions::page_with_input(cx, error, &body)
}

async fn handle(mut cx: Context, call: Call, segments: Vec<(String, String)>, body: Bytes) -> Result<Response> {
    let parameters = parameters(&cx, segments).await?;
    cx.set_parameters(parameters);
    call(cx, body).await
}

fn check_origin(cx: &Context) -> Result<()> {
    let is_foreign = if cx.head().method == Method::GET { is_embedded } else { is_cross_origin };
    if !is_foreign(&cx.head().headers) {
        return Ok(());
    }
    Err(Error::forbidden(t!(
        cx,
        "The request came from another web site, so nothing was changed. A proxy must send the browser's host in `X-Forwarded-Host`."
    )))
}

/// Returns the answer to all requests while this node has no console.
fn not_serving(cx: &Context) -> Option<Response> {
    let state = cx.inspector().state();
    let mode = cx.inspector().login_mode();
    let (title, message) = match (&state, mode) {
        (State::Witness, _) => {
            (t!(cx, "No console"), t!(cx, "This node is the witness. The console of a broker shows its state."))
        }
        (State::ControllerOnly, _) => {
            (t!(cx, "No console"), t!(cx, "This node is only a controller. Open the console of a broker."))
        }
        (_, LoginMode::Unavailable(NoLogin::BeyondLoopback)) => (
            t!(cx, "The console needs a login"),
            t!(
                cx,
                "Other machines can reach this address. Add a listener with SCRAM or PLAIN, or set `yeoul.http.listener` to `127.0.0.1:9095`. In Docker, set `YEOUL_CONSOLE_PASSWORD` instead, and with Helm `auth.secretName`."
            ),
        ),
        (_, LoginMode::Unavailable(NoLogin::NoPasswords)) => (
            t!(cx, "The console needs a login"),
            t!(
                cx,
                "Clients of this broker sign in without passwords. Add a listener with SCRAM or PLAIN, and name it in `yeoul.console.listener.name`."
            ),
        ),
        (_, LoginMode::Unavailable(NoLogin::IgnoredGroups)) => (
            t!(cx, "The console needs a login"),
            t!(
                cx,
                "The listener of the console ignores the groups in a token, but another listener reads them. Set `yeoul.sasl.oauthbearer.groups.claim` for all listeners."
            ),
        ),
        (State::Starting, _) => (
            t!(cx, "Starting"),
            t!(
                cx,
                "The broker is starting. It is reading its log directories, or waiting for the controllers. This page updates itself."
            ),
        ),
        (State::Stopping, _) => (t!(cx, "Stopping"), t!(cx, "The broker is shutting down.")),
        (State::Serving, _) => return None,
    };

    let is_refused = matches!(mode, LoginMode::Unavailable(_));
    let error = if is_refused { Error::forbidden(message) } else { Error::unavailable(message) };
    if cx.is_api() {
        return Some(failure(cx, &error));
    }

    let body = html! { h1 { (title) } p role="status" { (error.message) } };
    let page = Page::new(Section::Outside, title, body).status(error.status).respond(cx);
    let reloads = !is_refused && matches!(state, State::Starting) && cx.head().method == Method::GET;
    Some(if reloads { with_header(page, header::REFRESH, "2") } else { page })
}

fn unmatched(cx: &Context, routes: &[&Route]) -> Result<Response> {
    if routes.is_empty() && cx.is_api() {
        return Err(Error::not_found(t!(cx, "The API has no such path. `/api/v1` lists all operations.")));
    }
    if routes.is_empty() {
        return Err(Error::not_found(t!(cx, "There is no page at this address. [Open the overview](url).", url = "/")));
    }

    let methods = routes.iter().map(|route| route.method.as_str()).collect::<Vec<_>>().join(", ");
    let error =
        Error::new(StatusCode::METHOD_NOT_ALLOWED, t!(cx, "This address accepts only {methods}.", methods = methods));
    Ok(with_header(failure(cx, &error), header::ALLOW, &methods))
}

/// Rejects the input that a change in the API would ignore. An ignored `dry_run` would turn a preview into a deletion.
fn check_input_place(cx: &Context, route: &Route, body: &Body) -> Result<()> {
    if !cx.is_api() || route.access != Access::Change {
        return Ok(());
    }

    let query = cx.head().uri.query().unwrap_or_default();
    let pairs: Vec<(String, String)> = serde_urlencoded::from_str(query).map_err(|error| malformed(cx, &error))?;
    let message = if has_body(&route.method) && !pairs.is_empty() {
        t!(cx, "Nothing was changed. This operation has no query. Send all input in the JSON body.")
    } else if !has_body(&route.method) && body.size_hint().upper().is_none_or(|len| len > "{}".len() as u64) {
        t!(cx, "Nothing was changed. This operation has no body. Send all input in the query.")
    } else if let Some((key, _)) = pairs.iter().find(|(_, value)| value.is_empty()) {
        t!(cx, "Nothing was changed. The parameter `{key}` needs a value.", key = name(key))
    } else {
        return Ok(());
    };
    Err(Error::invalid(message))
}

#[derive(Deserialize)]
struct Token {
    token: String,
}

/// Returns the serial number of a form, if its token has the viewer's secret.
fn form_serial(cx: &Context, body: &[u8]) -> Option<u64> {
    let Token { token } = serde_urlencoded::from_bytes(body).ok()?;
    let (serial, secret) = token.split_once('.')?;
    let is_ours = !cx.token().is_empty() && bool::from(secret.as_bytes().ct_eq(cx.token().as_bytes()));
    if is_ours { serial.parse().ok() } else { None }
}

/// Reads the body. The API demands JSON, which no form of another site can send.
async fn checked_body(cx: &Context, route: &Route, body: Body) -> Result<Bytes> {
    if !has_body(&route.method) {
        return Ok(Bytes::new());
    }
    if cx.is_api() && !has_media_type(&cx.head().headers, "application/json") {
        let message = t!(cx, "Send the body with `Content-Type: application/json`.");
        return Err(Error::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, message));
    }

    let limit = if route.access == Access::Public { PUBLIC_BODY_BYTES_MAX } else { route.body_bytes_max };
    net::http::read_body(body, limit, BODY_TIMEOUT).await.map_err(|error| {
        let message = match error.kind() {
            ErrorKind::FileTooLarge => t!(cx, "The request is larger than {size} KiB.", size = limit / 1024),
            _ => t!(cx, "The request is incomplete."),
        };
        Error::new(StatusCode::PAYLOAD_TOO_LARGE, message)
    })
}

/// Decodes the names in the path. Only the id of a group can be so long that the path contains its digest.
async fn parameters(cx: &Context, segments: Vec<(String, String)>) -> Result<Vec<(String, String)>> {
    let mut parameters = Vec::new();
    for (key, segment) in segments {
        let value = if urls::is_digest(&segment) {
            let sample = cx.sample().await?;
            sample.groups.iter().find(|group| urls::is_digest_of(&segment, &group.id)).map(|group| group.id.to_string())
        } else {
            urls::name_in(&segment)
        };
        let unknown = || Error::not_found(t!(cx, "There is no topic or group with this name."));
        parameters.push((key, value.ok_or_else(unknown)?));
    }
    Ok(parameters)
}

/// Returns an error as JSON or as a page.
fn failure(cx: &Context, error: &Error) -> Response {
    if cx.is_api() {
        let response = json(error.status, &error.body());
        return match error.status {
            StatusCode::UNAUTHORIZED => with_header(response, header::WWW_AUTHENTICATE, cx.inspector().challenge()),
            StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE => {
                with_header(response, header::RETRY_AFTER, "10")
            }
            _ => response,
        };
    }
    let title = match error.status {
        StatusCode::NOT_FOUND => t!(cx, "Not found"),
        StatusCode::UNAUTHORIZED => t!(cx, "The console needs a login"),
        StatusCode::FORBIDDEN => t!(cx, "Not permitted"),
        StatusCode::SERVICE_UNAVAILABLE => t!(cx, "Not available"),
        _ => t!(cx, "The request failed"),
    };
    let body = html! { h1 { (title) } div { (ui::error_text(cx, error)) } };
    if error.status == StatusCode::UNAUTHORIZED {
        // Pages ignore HTTP Basic, so the browser must not ask for a password.
        let page = Page::new(Section::Outside, title, body).status(error.status).respond(cx);
        return with_header(page, header::WWW_AUTHENTICATE, BEARER_CHALLENGE);
    }
    Page::new(Section::Other, title, body).status(error.status).respond(cx)
}
