//! Applies each form once. A second click, a reload or a lost answer repeats the request, and gets the first result.
//!
//! The token of a form starts with a serial number. A request repeats another if its address and its whole body are
//! equal, so a form that the user has edited is a new request.

use std::collections::VecDeque;

use axum::body::{Body, to_bytes};
use bytes::Bytes;
use data_encoding::HEXLOWER;
use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use sha2::{Digest, Sha256};

use crate::prelude::*;

const RESULTS: &str = "/results";
const SUBMISSIONS_MAX: usize = 1024;
/// A change continues when its browser leaves, so the limit for requests does not cover it.
const RUNNING_MAX: usize = 32;
const RUNNING_PER_USER_MAX: usize = 16;
/// No form has more.
const FIELDS_MAX: usize = 256;

type Answer = Result<Response<Bytes>>;

#[derive(Clone)]
enum State {
    Running(Shared<BoxFuture<'static, Answer>>),
    Succeeded(Response<Bytes>),
    /// The cluster failed, and can have made the change.
    Unconfirmed,
}

struct Submission {
    /// The digest of the request. It covers the secret in the token, so no other session can have the same.
    id: String,
    serial: u64,
    user: String,
    state: State,
}

/// The latest forms that this broker has received, the oldest first.
#[derive(Default)]
pub(crate) struct Submissions {
    recent: VecDeque<Submission>,
    next_serial: u64,
    /// The table can have forgotten that a form with a lower number was applied.
    serial_min: u64,
}

impl Submissions {
    /// Returns the number for a new form.
    pub(crate) fn issue_serial(&mut self) -> u64 {
        self.next_serial += 1;
        self.next_serial - 1
    }

    /// Whether the table would have an earlier submission of this form.
    fn covers(&self, serial: u64) -> bool {
        (self.serial_min..self.next_serial).contains(&serial)
    }

    fn find(&self, user: &str, id: &str) -> Option<State> {
        self.recent.iter().find(|it| it.id == id && it.user == user).map(|it| it.state.clone())
    }

    fn is_busy(&self, user: &str) -> bool {
        let running = || self.recent.iter().filter(|it| matches!(it.state, State::Running(_)));
        running().count() >= RUNNING_MAX || running().filter(|it| it.user == user).count() >= RUNNING_PER_USER_MAX
    }

    fn add(&mut self, submission: Submission) {
        if self.recent.len() == SUBMISSIONS_MAX
            && let Some(oldest) = self.recent.pop_front()
        {
            self.serial_min = self.serial_min.max(oldest.serial + 1);
        }
        self.recent.push_back(submission);
    }

    /// Keeps no page of an error, because it has the user's input. A rejected form can be sent again.
    fn finish(&mut self, id: &str, answer: &Answer) {
        let Some(index) = self.recent.iter().position(|it| it.id == id) else { return };
        let status = answer.as_ref().map_or_else(|error| error.status, Response::status);
        match answer {
            _ if status.is_client_error() => drop(self.recent.remove(index)),
            Ok(response) if !status.is_server_error() => self.recent[index].state = State::Succeeded(response.clone()),
            _ => self.recent[index].state = State::Unconfirmed,
        }
    }
}

pub(crate) fn routes(routes: &mut Routes) {
    routes.page(&format!("{RESULTS}/{{id}}"), show_result);
}

/// Runs `change`, unless the request is a repetition. A success always redirects.
pub(crate) async fn apply_once(
    cx: &Context,
    serial: u64,
    body: &[u8],
    change: BoxFuture<'static, Result<Response>>,
) -> Result<Response> {
    let digest = Sha256::new().chain_update(cx.head().uri.to_string()).chain_update("\n").chain_update(body);
    let id = HEXLOWER.encode(&digest.finalize());

    let response = match find_or_start(cx, &id, serial, change)? {
        Some(State::Running(answer)) => answer.await?,
        Some(State::Succeeded(response)) => response,
        Some(State::Unconfirmed) => {
            let text = t!(cx, "This form was already sent, and the cluster did not confirm the change.");
            return Ok(resend_page(cx, &Error::conflict(text), body));
        }
        None => return Ok(expired_page(cx, body)),
    };

    if response.status() == StatusCode::OK {
        return Ok(redirect(Url::new(RESULTS).join(&id)));
    }
    Ok(response.map(Body::from))
}

/// Returns `None` if the form is too old.
fn find_or_start(
    cx: &Context,
    id: &str,
    serial: u64,
    change: BoxFuture<'static, Result<Response>>,
) -> Result<Option<State>> {
    let user = cx.viewer().principal.as_str();
    let mut submissions = cx.console().submissions.lock();
    let earlier = submissions.find(user, id);
    if earlier.is_some() || !submissions.covers(serial) {
        return Ok(earlier);
    }
    if submissions.is_busy(user) {
        return Err(Error::unavailable(t!(cx, "Too many changes are in progress. Reload this page to try again.")));
    }

    // A second click closes the connection of the first request. That must not stop the change halfway.
    let task = tokio::spawn(run(cx.clone(), id.to_owned(), change));
    let answer = task.map(|ended| ended.unwrap_or_else(|error| Err(Error::unavailable(error.to_string()))));
    let state = State::Running(answer.boxed().shared());
    submissions.add(Submission { id: id.to_owned(), serial, user: user.to_owned(), state: state.clone() });
    Ok(Some(state))
}

async fn run(cx: Context, id: String, change: BoxFuture<'static, Result<Response>>) -> Answer {
    let buffered = async {
        let (head, body) = change.await?.into_parts();
        let body = to_bytes(body, usize::MAX).await.map_err(|error| Error::unavailable(error.to_string()))?;
        Ok(Response::from_parts(head, body))
    };
    let answer: Answer = buffered.await;
    cx.console().submissions.lock().finish(&id, &answer);
    answer
}

async fn show_result(cx: Context, _: NoInput) -> Result<Response> {
    let state = cx.console().submissions.lock().find(cx.viewer().principal.as_str(), cx.name());
    let Some(State::Succeeded(page)) = state else {
        let text = t!(cx, "The console no longer has this result. [Show the changes](url)", url = urls::changes());
        return Err(Error::not_found(text));
    };
    Ok(page.map(Body::from))
}

/// Returns the answer to a form whose token is invalid or too old.
pub(crate) fn expired_page(cx: &Context, body: &[u8]) -> Response {
    let text = t!(
        cx,
        "The form has expired, so this request changed nothing. If you sent it before, that can have taken effect."
    );
    resend_page(cx, &Error::forbidden(text), body)
}

/// Returns the page for an error, if the user has typed text into the form.
pub(crate) fn page_with_input(cx: &Context, error: &Error, body: &[u8]) -> Option<Response> {
    let fields = resendable_fields(cx, body)?;
    fields.iter().any(|(key, _)| key == ui::TYPED_FIELD).then(|| resend_page(cx, error, body))
}

/// No page may contain a password, or offer a change that another site has chosen.
fn resendable_fields(cx: &Context, body: &[u8]) -> Option<Vec<(String, String)>> {
    let is_form = body.iter().filter(|byte| **byte == b'&').count() < FIELDS_MAX;
    if !is_form || crate::safety::may_be_foreign(&cx.head().headers) {
        return None;
    }
    let fields: Vec<(String, String)> = serde_urlencoded::from_bytes(body).ok()?;
    fields.iter().all(|(key, _)| key != "password").then_some(fields)
}

/// Keeps the user's input in a form with a new token. The user can edit only what they have typed.
fn resend_page(cx: &Context, error: &Error, body: &[u8]) -> Response {
    let fields = resendable_fields(cx, body);
    let all = || fields.iter().flatten();
    let typed = all().find(|(key, _)| key == ui::TYPED_FIELD).map_or("", |(_, keys)| keys);

    let title = t!(cx, "The request failed");
    let controls = html! {
        @for (key, value) in all().filter(|(key, _)| key != ui::TOKEN_FIELD && key != ui::TYPED_FIELD) {
            @if !value.is_empty() && typed.split(' ').any(|typed| typed == key) {
                // A parser of HTML drops the first line break of a `<textarea>`.
                label.wide { code { (name(key)) } " " textarea name=(key) rows=(value.lines().count().clamp(2, 10)) { "\n" (value) } }
            } @else {
                input type="hidden" name=(key) value=(value);
            }
        }
        p { (t!(cx, "You can send the same input again. If you have sent it before, first check whether it took effect.")) }
        button.main { (t!(cx, "Send again")) }
    };
    let content = html! {
        h1 { (title) }
        (ui::form_error(Some(error)))
        @if fields.is_some() { (ui::post_form(cx, &cx.here(), "fields tall", controls)) }
    };
    Page::new(Section::Other, title, content).status(error.status).respond(cx)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn submit(table: &mut Submissions, id: &str) -> u64 {
        let serial = table.issue_serial();
        let state = State::Running(futures::future::pending().boxed().shared());
        table.add(Submission { id: id.to_owned(), serial, user: "mina".to_owned(), state });
        serial
    }

    #[test]
    fn a_form_expires_when_the_table_forgets_its_result() {
        let mut table = Submissions::default();
        let first = submit(&mut table, "first");
        for count in 1..SUBMISSIONS_MAX {
            submit(&mut table, &count.to_string());
        }
        assert!(table.is_busy("jun") && table.covers(first) && table.find("mina", "first").is_some());

        let last = submit(&mut table, "last");
        assert_eq!(table.recent.len(), SUBMISSIONS_MAX);
        assert_eq!([first, first + 1, last, last + 1].map(|serial| table.covers(serial)), [false, true, true, false]);
    }

    #[test]
    fn only_a_rejected_form_can_run_again_and_only_its_user_gets_a_result() {
        let mut table = Submissions::default();
        let answers = [
            ("done", Ok(Response::new(Bytes::new()))),
            ("rejected", Err(Error::invalid(""))),
            ("timed out", Err(Error::unavailable(""))),
        ];
        for (id, answer) in &answers {
            submit(&mut table, id);
            table.finish(id, answer);
        }
        assert!(matches!(table.find("mina", "done"), Some(State::Succeeded(_))));
        assert!(matches!(table.find("mina", "timed out"), Some(State::Unconfirmed)));
        assert!(table.find("mina", "rejected").is_none() && table.find("jun", "done").is_none());
    }
}
