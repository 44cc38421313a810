//! Signs users in with the name and password of a Kafka user: browsers with a form, scripts with HTTP Basic.
//! An OAuth token starts no session: a script or a proxy sends it with each request.

use axum::http::header;
use data_encoding::BASE64URL_NOPAD;
use protocol::scram::ScramMechanism;
use server::monitoring::inspection::{
    AcceptedLogin, Credential, LoginError, LoginMode, Viewer, basic_login, bearer_token,
};

use crate::locale::SECOND_MS;
use crate::prelude::*;
use crate::responses::with_header;
use crate::routes::Access;
use crate::safety::{cookies, header_text, local_target};
use crate::sessions::{SESSION_MS, Session, random_secret};

const LOGIN: &str = "/login";
pub(crate) const LOGOUT: &str = "/logout";

pub(crate) fn routes(routes: &mut Routes) {
    routes.page(LOGIN, show).access = Access::Public;
    routes.form(LOGIN, sign_in).access = Access::Public;
    routes.form(LOGOUT, sign_out).access = Access::Read;
}

/// Admits the request if it needs no login, or has a token, a password or a session. Fails for a wrong token or
/// password. A token comes before a session, which would escape the denials for its groups.
pub(crate) async fn identify(cx: &mut Context) -> Result<()> {
    let address = cx.peer().address;
    if !cx.has_login() {
        cx.admit(Viewer::anonymous(address), cx.console().form_secret.clone());
    } else if (cx.is_api() || oauth_token(cx).is_some())
        && let Some(value) = header_text(&cx.head().headers, "authorization")
    {
        let viewer = header_viewer(cx, value).await?;
        let token = if cx.is_api() { String::new() } else { form_token(cx, &viewer) };
        cx.admit(viewer, token);
    } else if let Some(session) = session(cx) {
        cx.admit(session.credential.viewer(address), session.token);
    }
    Ok(())
}

/// Fails if the session, the password or the token of an admitted request has ended since.
pub(crate) async fn confirm(cx: &Context) -> Result<()> {
    let mut again = Context::new(cx.console().clone(), cx.head().clone(), *cx.peer());
    identify(&mut again).await?;
    if again.is_admitted() { Ok(()) } else { Err(login_needed(cx)) }
}

/// Returns the OAuth token of the request, if this broker accepts tokens.
pub(crate) fn oauth_token(cx: &Context) -> Option<&str> {
    if !cx.inspector().accepts_tokens() {
        return None;
    }
    bearer_token(header_text(&cx.head().headers, "authorization")?)
}

/// A proxy adds its header to the requests of other sites too, so forms still need a token. It depends only on the
/// user, because the proxy renews the OAuth token while a form is open.
fn form_token(cx: &Context, viewer: &Viewer) -> String {
    let secret = cx.console().form_secret.as_bytes();
    BASE64URL_NOPAD.encode(&ScramMechanism::Sha256.keyed(secret, viewer.principal.as_str().as_bytes()))
}

async fn header_viewer(cx: &Context, header: &str) -> Result<Viewer> {
    let accepted = cx.head().extensions.get::<AcceptedLogin>().cloned().unwrap_or_default();
    if let Some(viewer) = accepted.viewer(cx.inspector(), header, cx.peer().address) {
        return Ok(viewer);
    }

    let credential = if let Some(token) = oauth_token(cx) {
        cx.inspector().log_in_with_token(token, cx.peer().address).await.map_err(|error| explain(cx, error))?
    } else {
        let (user, password) = basic_login(header).ok_or_else(|| login_needed(cx))?;
        check_password(cx, &user, password).await?
    };
    accepted.remember(header, credential.clone());
    Ok(credential.viewer(cx.peer().address))
}

/// Answers a request that needs a login and has none.
pub(crate) fn demand(cx: &Context) -> Result<Response> {
    if cx.is_api() || needs_token(cx) {
        return Err(login_needed(cx));
    }

    let returns = cx.head().method == Method::GET && cx.here() != urls::overview();
    Ok(redirect(if returns { Url::new(LOGIN).with("next", cx.here()) } else { Url::new(LOGIN) }))
}

/// Returns the error for a form without a session. The login opens in another tab, so that the form stays.
pub(crate) fn session_ended(cx: &Context) -> Error {
    Error::forbidden(html! {
        (t!(cx, "Your session has ended, so this request changed nothing. Sign in, and then return to this tab."))
        " " a href=(LOGIN) target="_blank" { (t!(cx, "Sign in")) }
    })
}

fn needs_token(cx: &Context) -> bool {
    *cx.inspector().login_mode() == LoginMode::Token
}

fn login_needed(cx: &Context) -> Error {
    let message = if needs_token(cx) {
        t!(cx, "Send an OAuth token in the header `Authorization: Bearer TOKEN`. A browser needs a proxy that adds it.")
    } else if cx.inspector().accepts_tokens() {
        t!(
            cx,
            "Send an OAuth token in the header `Authorization: Bearer TOKEN`, or the name and password of a Kafka user with HTTP Basic."
        )
    } else {
        t!(cx, "Send the name and password of a Kafka user with HTTP Basic, for example with `curl -u`.")
    };
    Error::new(StatusCode::UNAUTHORIZED, message)
}

/// The time for sessions. A change of the system's clock does not affect it.
fn uptime_ms(cx: &Context) -> i64 {
    cx.inspector().host().clock.uptime_ms()
}

async fn check_password(cx: &Context, user: &str, password: Vec<u8>) -> Result<Credential> {
    let result = cx.inspector().log_in(user, password.into(), cx.peer().address).await;
    result.map_err(|error| explain(cx, error))
}

fn explain(cx: &Context, error: LoginError) -> Error {
    match error {
        LoginError::InvalidToken if !needs_token(cx) => {
            let message = t!(
                cx,
                "The token is invalid or has expired. The log of the broker has the cause. To sign in with a password instead, the proxy must remove the header `Authorization: Bearer`."
            );
            Error::new(StatusCode::UNAUTHORIZED, message)
        }
        LoginError::InvalidToken => {
            let message = t!(cx, "The token is invalid or has expired. The log of the broker has the cause.");
            Error::new(StatusCode::UNAUTHORIZED, message)
        }
        LoginError::Rejected => Error::new(StatusCode::UNAUTHORIZED, t!(cx, "Wrong name or password. Try again.")),
        LoginError::TooManyFailures { wait_ms } => {
            let message =
                t!(cx, "Too many failed logins. Try again in {time}.", time = cx.duration(wait_ms + SECOND_MS - 1));
            Error::new(StatusCode::TOO_MANY_REQUESTS, message)
        }
        LoginError::Busy | LoginError::NotServing => {
            Error::unavailable(t!(cx, "The broker cannot check a login now. Try again."))
        }
    }
}

/// Browsers send a cookie to all ports of a host, so each broker has its own name for it.
fn cookie_name(cx: &Context) -> String {
    let cluster: String =
        cx.inspector().cluster_id().unwrap_or_default().chars().filter(char::is_ascii_alphanumeric).take(6).collect();
    format!("yeoul-session-{cluster}-{}", cx.inspector().node_id())
}

fn session(cx: &Context) -> Option<Session<Credential>> {
    cookies(&cx.head().headers, &cookie_name(cx)).find_map(|id| {
        let session = cx.console().sessions.lock().find(id, uptime_ms(cx))?;
        if cx.inspector().is_current(&session.credential) {
            return Some(session);
        }
        cx.console().sessions.lock().end(id);
        None
    })
}

fn end_session(cx: &Context) {
    for id in cookies(&cx.head().headers, &cookie_name(cx)) {
        cx.console().sessions.lock().end(id);
    }
}

/// Adds a cookie that scripts cannot read. `Lax` keeps it on links from other sites, which never change anything.
pub(crate) fn with_cookie(cx: &Context, response: Response, name: &str, value: &str, age_ms: i64) -> Response {
    let uses_tls = cx.peer().uses_tls || header_text(&cx.head().headers, "x-forwarded-proto") == Some("https");
    let secure = if uses_tls { "; Secure" } else { "" };
    let cookie = format!("{name}={value}; Path=/; Max-Age={}; HttpOnly; SameSite=Lax{secure}", age_ms / SECOND_MS);
    with_header(response, header::SET_COOKIE, &cookie)
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Target {
    next: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct LoginForm {
    name: String,
    password: String,
    next: String,
}

async fn show(cx: Context, Target { next }: Target) -> Result<Response> {
    if cx.is_admitted() {
        return Ok(redirect(local_target(&next)));
    }
    if needs_token(&cx) { Err(login_needed(&cx)) } else { Ok(page(&cx, "", &next, None)) }
}

async fn sign_in(cx: Context, LoginForm { name, password, next }: LoginForm) -> Result<Response> {
    if !cx.has_login() {
        return Ok(redirect(local_target(&next)));
    }

    let credential = match check_password(&cx, &name, password.into_bytes()).await {
        Ok(credential) => credential,
        Err(error) => return Ok(page(&cx, &name, &next, Some(&error))),
    };

    let random = &*cx.inspector().host().random;
    let id = random_secret(random);
    let token = random_secret(random);

    end_session(&cx);
    cx.console().sessions.lock().start(&id, Session { user: name, credential, token, started_ms: uptime_ms(&cx) });
    Ok(with_cookie(&cx, redirect(local_target(&next)), &cookie_name(&cx), &id, SESSION_MS))
}

async fn sign_out(cx: Context, _: NoInput) -> Result<Response> {
    end_session(&cx);
    Ok(with_cookie(&cx, redirect(Url::new(LOGIN)), &cookie_name(&cx), "", 0))
}

fn page(cx: &Context, user: &str, next: &str, error: Option<&Error>) -> Response {
    let body = html! {
        h1 { (t!(cx, "Sign in")) }
        (ui::form_error(error))
        form.fields.tall method="post" action=(LOGIN) {
            @if !next.is_empty() { input type="hidden" name="next" value=(local_target(next)); }
            label { (t!(cx, "Name")) " " input name="name" autocomplete="username" autocapitalize="none" value=(user) required autofocus[user.is_empty()]; }
            label { (t!(cx, "Password")) " " input name="password" type="password" autocomplete="current-password" required autofocus[!user.is_empty()]; }
            button.main { (t!(cx, "Sign in")) }
        }
        p.more { (t!(cx, "Use the name and password of your Kafka client (SCRAM or PLAIN).")) }
    };
    let status = error.map_or(StatusCode::OK, |error| error.status);
    Page::new(Section::Outside, t!(cx, "Sign in"), body).status(status).respond(cx)
}
