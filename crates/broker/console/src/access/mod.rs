//! Users, ACLs and quotas. A list needs the permission of Kafka's request for it.
//! `admin::access` plans and applies each change.

mod acl_change;
mod acls;
mod quota_change;
mod quotas;
mod user_change;
mod users;

use std::fmt::Display;

use admin::access::{Failure, Refusal, UnknownUser, listed};
use authorizer::CLUSTER_NAME;

use crate::context::Permission;
use crate::prelude::*;

/// The permissions that a change needs. Its preview reveals the present state, so it also needs the permission of the
/// list.
type Needs = [Permission<'static>; 2];

const ALTER: Needs = [on_cluster(Operation::Alter), on_cluster(Operation::Describe)];
const ALTER_CONFIGS: Needs = [on_cluster(Operation::AlterConfigs), on_cluster(Operation::DescribeConfigs)];

pub(crate) fn routes(routes: &mut Routes) {
    users::routes(routes);
    user_change::routes(routes);
    acls::routes(routes);
    acl_change::routes(routes);
    quotas::routes(routes);
    quota_change::routes(routes);
}

const fn on_cluster(operation: Operation) -> Permission<'static> {
    (operation, ResourceType::Cluster, CLUSTER_NAME)
}

fn require(cx: &Context, needs: &[Permission]) -> Result<()> {
    needs.iter().try_for_each(|(operation, kind, name)| cx.require(*operation, *kind, name))
}

fn has_authorizer(cx: &Context) -> bool {
    cx.inspector().config().authorization.is_some()
}

fn may_change(cx: &Context, needs: &Needs) -> bool {
    !cx.is_readonly() && require(cx, needs).is_ok()
}

fn choice<T: Copy + Display>(cx: &Context, field: &'static str, text: Option<&str>, values: &[T]) -> Result<T> {
    let found = values.iter().find(|value| value.to_string().eq_ignore_ascii_case(text.unwrap_or_default()));
    found.copied().ok_or_else(|| none_of(cx, field, values))
}

fn none_of(cx: &Context, field: &'static str, values: &[impl Display]) -> Error {
    let list = Vec::from_iter(values.iter().map(ToString::to_string)).join(", ");
    Error::invalid(t!(cx, "`{field}` must be one of {list}.", field = field, list = list)).field(field)
}

#[derive(Clone, Deserialize, JsonSchema)]
struct ListQuery {
    /// Only rows with a name that contains this, and the wildcards, prefixes and defaults that apply to it.
    q: Option<String>,
    /// The number of the first row, from 1.
    from: Option<usize>,
    /// The number of rows: 50 by default, at most 1,000.
    limit: Option<usize>,
}

impl ListQuery {
    fn text(&self) -> &str {
        self.q.as_deref().unwrap_or_default().trim()
    }

    /// Returns a table with its filter and its pages, or the text for an empty list.
    fn render(&self, cx: &Context, paging: &Paging, table: Html, empty: Html) -> Html {
        html! {
            @if paging.total == 0 && self.text().is_empty() { div.empty { (empty) } } @else {
                form.fields {
                    (ui::input(t!(cx, "Name"), "q", self.text(), None).kind("search"))
                    button { (t!(cx, "Filter list")) }
                }
                @if paging.total > 0 { (table) } @else { p { (t!(cx, "No name contains “{text}”.", text = name(self.text()))) } }
                (ui::pages(cx, paging))
            }
        }
    }
}

/// Returns a tab. An error stays below the tabs, because the viewer may have the permission for another tab.
fn list_page(cx: &Context, current: &Url, action: Html, content: Result<Html>) -> Response {
    let tabs = [(t!(cx, "Users"), urls::users()), (t!(cx, "ACLs"), urls::acls()), (t!(cx, "Quotas"), urls::quotas())];
    let tabs = tabs.map(|(label, url)| Tab { label, is_current: url == *current, url, count: None });
    let title = html! { @for tab in tabs.iter().filter(|tab| tab.is_current) { (tab.label) } };

    let status = content.as_ref().map_or_else(|error| error.status, |_| StatusCode::OK);
    let body = html! {
        div.head { h1 { (title) } (action) }
        (ui::tabs(t!(cx, "Access"), tabs))
        section { (content.unwrap_or_else(|error| ui::error_text(cx, &error))) }
    };
    Page::new(Section::Access, title, body).status(status).respond(cx)
}

fn change_page(cx: &Context, title: Html, needs: &Needs, error: Option<&Error>, content: Html) -> Response {
    let body = html! { h1 { (title) } (ui::obstacle(cx, needs).unwrap_or(content)) };
    Page::new(Section::Access, title, body).status(error.map_or(StatusCode::OK, |error| error.status)).respond(cx)
}

/// The effects of a change of a user, an ACL or quotas.
#[derive(Default, Serialize, JsonSchema)]
#[schemars(rename = "AccessChange")]
struct Outcome {
    /// False for a dry run.
    applied: bool,
    /// The effects as sentences.
    #[serde(serialize_with = "sentences")]
    #[schemars(with = "Vec<String>")]
    effects: Vec<(Tone, Html)>,
    /// Whether the viewer could not undo the change. It then needs `accept_lockout`.
    locks_out: bool,
    /// The same change as command lines, or empty if no command makes it. The shell variable `PASSWORD` stands for a password.
    command: String,
    /// Send it with the change, which then fails with status 409 if its effects differ from these.
    #[serde(skip_serializing_if = "String::is_empty")]
    fingerprint: String,
}

fn sentences<S: serde::Serializer>(effects: &[(Tone, Html)], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(effects.iter().map(|(_, text)| plain(text)))
}

/// The form below a preview.
#[derive(Deserialize)]
struct Consent {
    #[serde(default)]
    accept_lockout: bool,
    #[serde(default)]
    fingerprint: String,
}

impl Outcome {
    fn render(&self, cx: &Context) -> Html {
        html! {
            ul.effects { @for (tone, text) in &self.effects { li class=[tone.class()] { (text) } } }
            @if !self.command.is_empty() { (ui::terminal(cx, &self.command)) }
        }
    }

    /// Returns the effects with the form that confirms them.
    fn preview(&self, cx: &Context, button: Html, back: &Url) -> Html {
        let fields = html! {
            input type="hidden" name="fingerprint" value=(self.fingerprint);
            @if self.locks_out { (checkbox(t!(cx, "I accept that I lock myself out"), "accept_lockout", false, true)) }
            p.row { (button) a href=(back) { (t!(cx, "Cancel")) } }
        };
        html! { section.preview { (self.render(cx)) (ui::post_form(cx, &cx.here(), "fields tall", fields)) } }
    }
}

fn unknown_user(cx: &Context, user: &UnknownUser) -> Html {
    html! {
        (t!(cx, "The user **{user}** has no SCRAM password and no ACL yet.", user = name(&user.name))) " "
        @match &user.similar {
            Some(similar) => (t!(cx, "Did you mean **{user}**?", user = name(similar))),
            None => (t!(cx, "Check its spelling.")),
        }
    }
}

/// Translates a failure of a change. `user` is the user that it concerns, if any.
fn explain(cx: &Context, user: &str, failure: Failure) -> Error {
    let refusal = match failure {
        Failure::Refused(refusal) => refusal,
        Failure::Request(error) => return cx.failed(&error),
    };
    match refusal {
        Refusal::Changed => {
            Error::conflict(t!(cx, "Nothing was changed, because the effects have changed since the preview. Open a new preview."))
        }
        Refusal::InvalidName => {
            let text = t!(cx, "Enter a name of 1 to 255 bytes, without `User:`, `*` and invisible characters.");
            Error::invalid(text).field("name")
        }
        Refusal::InvalidPassword => Error::invalid(t!(cx, "Enter a password of 1 to 1,024 bytes.")).field("password"),
        Refusal::UserExists => {
            let url = urls::user(user).join("password");
            Error::conflict(t!(cx, "This user exists already. [Change its password](url).", url = url)).field("name")
        }
        Refusal::NoSuchUser => {
            let url = urls::users();
            Error::not_found(t!(cx, "There is no user named “{user}”. [Show all users](url).", user = name(user), url = url))
        }
        Refusal::OwnUser => Error::conflict(t!(cx, "You are signed in as this user. Sign in as another administrator to delete it.")),
        Refusal::Unfinished { error, unchanged } => {
            let error = cx.failed(&error);
            let warning = t!(
                cx,
                "The old password can still work with {mechanisms}. Repeat the change until it succeeds.",
                mechanisms = listed(&unchanged)
            );
            Error { message: html! { (error.message) " " (warning) }, ..error }
        }
        Refusal::HalfCreated(error) => {
            let error = cx.failed(&error);
            let repair = t!(cx, "The user has only some of its mechanisms. Delete the user, and add it again.");
            Error { message: html! { (error.message) " " (repair) }, ..error }
        }
        Refusal::Mistake(mistake) => acl_change::explain_mistake(cx, &mistake),
        Refusal::GroupDenial => Error::invalid(t!(
            cx,
            "A listener does not read the groups in OAuth tokens, so this denial would make it refuse all tokens. Set `yeoul.sasl.oauthbearer.groups.claim` on all nodes first."
        ))
        .field("principal"),
        Refusal::NoSuchAcl => Error::not_found(t!(cx, "There is no such ACL. [Show all ACLs](url).", url = urls::acls())),
        Refusal::Lockout => Error::conflict(t!(
            cx,
            "Nothing was changed, because you would lock yourself out. Accept that in a new preview, or send `accept_lockout`."
        ))
        .field("accept_lockout"),
        Refusal::NoLimit => Error::invalid(t!(cx, "No limit would change.")),
        Refusal::UnknownLimit(keys) => none_of(cx, "values", keys),
    }
}

fn checkbox(label: Html, field: &str, is_checked: bool, is_required: bool) -> Html {
    html! { label.check { input type="checkbox" name=(field) value="true" checked[is_checked] required[is_required]; " " (label) } }
}
