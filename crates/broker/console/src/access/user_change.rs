//! Creates and deletes users, and changes their passwords.
//! A password occurs only in the body of a request, and in no response.

use authorizer::{Acl, UserRemoval};
use metadata::Image;
use protocol::Principal;
use protocol::messages::AlterUserScramCredentialsRequest;
use protocol::messages::alter_user_scram_credentials_request::{ScramCredentialDeletion, ScramCredentialUpsertion};
use protocol::scram::{ITERATIONS_MIN, ScramMechanism};
use server::monitoring::inspection::scram_mechanisms;
use text::is_hidden;

use super::acls::resource;
use super::users::{credentials, is_super_user};
use super::{ALTER, Consent, Outcome, acl_change, change_page, has_authorizer, require};
use crate::prelude::*;
use crate::sessions::random_secret;
use crate::topics::{check, only, send, unanswered, until_published};

const NAME_BYTES_MAX: usize = 255;
const PASSWORD_BYTES_MAX: usize = 1024;

/// Mechanisms with their iterations.
type Credentials = Vec<(ScramMechanism, i32)>;

pub(super) fn routes(routes: &mut Routes) {
    routes.page("/users/new", show_creation);
    routes.form("/users/new", submit_creation);
    routes.create("/users", Doc("createUser", "Creates a user with a SCRAM password."), create);
    let path = "/users/{name}/password";
    routes.page(path, show_password);
    routes.form(path, submit_password);
    routes.json(Method::PUT, path, Doc("changePassword", "Replaces all SCRAM passwords of a user."), change_password);
    routes.page("/users/{name}/delete", show_deletion);
    routes.form("/users/{name}/delete", submit_deletion);
    routes.json(
        Method::DELETE,
        "/users/{name}",
        Doc("deleteUser", "Deletes a user with its permissions and delegation tokens."),
        delete,
    );
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct NewUser {
    /// Without `User:`.
    name: String,
    password: String,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct NewPassword {
    password: String,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct UserDeletion {
    /// Only returns the effects.
    #[serde(default)]
    dry_run: bool,
    /// Permits the deletion of the viewer's own user.
    #[serde(default)]
    accept_lockout: bool,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Form {
    name: String,
    password: String,
    repeated: String,
}

impl Form {
    fn password(&self, cx: &Context) -> Result<String> {
        if self.password != self.repeated {
            return Err(Error::invalid(t!(cx, "The two passwords differ. Enter them again.")).field("repeated"));
        }
        Ok(self.password.clone())
    }
}

/// Returns the credentials of the user in the address.
fn existing(cx: &Context) -> Result<Credentials> {
    require(cx, &ALTER)?;

    let all = credentials(&cx.inspector().image(), cx.name());
    if all.is_empty() {
        return Err(Error::not_found(t!(
            cx,
            "There is no user named “{user}”. [Show all users](url).",
            user = name(cx.name()),
            url = urls::users()
        )));
    }
    Ok(all)
}

/// A new user gets the mechanisms of the listeners. If they have none yet, it gets all.
fn initial(cx: &Context) -> Credentials {
    let enabled = scram_mechanisms(&cx.inspector().config());
    let chosen = ScramMechanism::ALL.into_iter().filter(|mechanism| enabled.is_empty() || enabled.contains(mechanism));
    chosen.map(|mechanism| (mechanism, ITERATIONS_MIN)).collect()
}

fn is_viewer(cx: &Context) -> bool {
    cx.has_login() && crate::login::oauth_token(cx).is_none() && cx.viewer().principal.name() == cx.name()
}

fn command(cx: &Context, user: &str) -> Command {
    Command::new(cx, "configs").flag("--alter").option("--user", user)
}

fn password_commands(cx: &Context, user: &str, credentials: &Credentials) -> String {
    let lines = credentials.iter().map(|(mechanism, iterations)| {
        format!(
            "{} --add-config \"{}=[iterations={iterations},password=${{PASSWORD:?}}]\"",
            command(cx, user),
            mechanism.name()
        )
    });
    Vec::from_iter(lines).join("\n")
}

fn node_warning(cx: &Context) -> Option<(Tone, Markup)> {
    let text =
        t!(cx, "If brokers sign in to each other as this user, their new connections fail and replication can stop.");
    let is_ordinary = has_authorizer(cx) && is_super_user(cx, cx.name()) == Some(false);
    (!is_ordinary).then_some((Tone::Warning, text))
}

fn creation_effects(cx: &Context, user: &str) -> Outcome {
    let text = match cx.inspector().config().authorization {
        Some(_) => t!(
            cx,
            "The user gets all permissions of its name, from [ACLs](url) and from `super.users`. Do not reuse the name of a node or of another login.",
            url = urls::acls()
        ),
        None => t!(cx, "This broker checks no [ACLs](url), so the user may do everything.", url = urls::acls()),
    };
    Outcome {
        effects: vec![(Tone::Plain, text)],
        command: password_commands(cx, user, &initial(cx)),
        ..Outcome::default()
    }
}

fn password_effects(cx: &Context, credentials: &Credentials) -> Outcome {
    let effects = [
        Some((Tone::Plain, t!(cx, "New connections need the new password. Open connections continue."))),
        is_viewer(cx)
            .then(|| (Tone::Warning, t!(cx, "This is your own user. You must sign in again with the new password."))),
        node_warning(cx),
    ];
    let command = password_commands(cx, cx.name(), credentials);
    Outcome { effects: effects.into_iter().flatten().collect(), command, ..Outcome::default() }
}

/// Returns the changes of ACLs that belong to the deletion of the user in the address.
fn acl_removal<'a>(cx: &Context, image: &'a Image) -> UserRemoval<'a> {
    let config = cx.inspector().config();
    let Some(rules) = &config.authorization else { return UserRemoval::default() };
    let acls = image.security.acls().map(|record| Acl::from(&**record));
    UserRemoval::of(acls, Principal::user(cx.name()).as_str(), rules.allows_without_acls)
}

fn deletion_effects(cx: &Context, removal: &UserRemoval) -> Outcome {
    let locks_out = is_viewer(cx);
    let effects = [
        Some((Tone::Critical, t!(cx, "**Deletes all SCRAM passwords of the user.** You cannot undo this."))),
        locks_out.then(|| (Tone::Critical, t!(cx, "**You lock yourself out:** you are signed in as this user."))),
        node_warning(cx),
        Some((
            Tone::Plain,
            t!(
                cx,
                "Its open connections and its delegation tokens end. Its quotas and the ACLs that deny it something remain."
            ),
        )),
    ];
    let mut effects = Vec::from_iter(effects.into_iter().flatten());
    for acl in &removal.grants {
        let text = t!(
            cx,
            "Deletes the ACL that allows `{operation}` on {target}, from host `{host}`.",
            operation = format!("{:?}", acl.operation),
            target = resource(cx, acl),
            host = name(acl.host)
        );
        effects.push((Tone::Plain, text));
    }
    for acl in &removal.placeholders {
        let text = t!(
            cx,
            "Adds an ACL for `{principal}` on {target}. It matches no client, and keeps the resource closed.",
            principal = name(acl.principal),
            target = resource(cx, acl)
        );
        effects.push((Tone::Plain, text));
    }

    let mut command = Command::new(cx, "users delete").flag("--execute");
    if cx.name().starts_with('-') {
        command = command.flag("--");
    }
    Outcome { applied: false, effects, locks_out, command: command.flag(cx.name()).to_string() }
}

/// Kafka permits a single change of a user in each request, so each mechanism has its own.
async fn alter(cx: &Context, mechanism: ScramMechanism, request: AlterUserScramCredentialsRequest) -> Result<()> {
    let result = only(cx, send(cx, &request).await?.results)?;
    let outcome = t!(cx, "The change failed for {mechanism}.", mechanism = mechanism.name());
    check(&outcome, result.error_code, result.error_message.as_deref())
}

/// Sends the requests in a task of their own, so that a closed browser cannot stop them halfway. An error names the
/// mechanisms with which the old password can still work.
async fn alter_all(
    cx: &Context,
    user: &str,
    requests: Vec<(ScramMechanism, AlterUserScramCredentialsRequest)>,
) -> Result<()> {
    let mut unchanged = credentials(&cx.inspector().image(), user);
    let task_cx = cx.clone();
    let task = tokio::spawn(async move {
        for (mechanism, request) in requests {
            alter(&task_cx, mechanism, request).await.map_err(|error| with_unchanged(&task_cx, error, &unchanged))?;
            unchanged.retain(|(other, _)| *other != mechanism);
        }
        Ok(())
    });

    task.await.map_err(|error| unanswered(cx, error))?
}

fn with_unchanged(cx: &Context, error: Error, unchanged: &Credentials) -> Error {
    let names = Vec::from_iter(unchanged.iter().map(|(mechanism, _)| mechanism.name())).join(", ");
    let warning = t!(
        cx,
        "The old password can still work with {mechanisms}. Repeat the change until it succeeds.",
        mechanisms = names
    );
    Error { message: html! { (error.message) @if !unchanged.is_empty() { " " (warning) } }, ..error }
}

async fn store(cx: &Context, user: &str, password: &str, credentials: &Credentials) -> Result<()> {
    if !(1..=PASSWORD_BYTES_MAX).contains(&password.len()) {
        return Err(Error::invalid(t!(cx, "Enter a password of 1 to 1,024 bytes.")).field("password"));
    }

    let mut requests = Vec::new();
    let mut salts = Vec::new();
    for &(mechanism, iterations) in credentials {
        let name = user.to_owned();
        let password = password.to_owned();
        let salt = random_secret(&*cx.inspector().host().random).into_bytes();
        let hashing = tokio::task::spawn_blocking(move || {
            let salted_password =
                mechanism.salted_password(password.as_bytes(), &salt, iterations.unsigned_abs()).into();
            ScramCredentialUpsertion {
                name,
                mechanism: mechanism.code(),
                iterations,
                salt: salt.into(),
                salted_password,
            }
        });

        let upsertion = hashing.await.map_err(|error| unanswered(cx, error))?;
        salts.push((mechanism.code(), upsertion.salt.clone()));
        requests
            .push((mechanism, AlterUserScramCredentialsRequest { upsertions: vec![upsertion], deletions: Vec::new() }));
    }

    alter_all(cx, user, requests).await?;
    // The salt is new, so it shows that the image has this password.
    for (code, salt) in salts {
        until_published(cx, |image| image.security.scram(code, user).is_some_and(|it| it.salt == salt)).await;
    }
    Ok(())
}

async fn create(cx: Context, input: NewUser) -> Result<Outcome> {
    require(&cx, &ALTER)?;

    let user = input.name.trim();
    // An ACL for a user named `*` would apply to all users.
    let misleads = user.starts_with("User:") || user.contains('*') || user.contains(is_hidden);
    if !(1..=NAME_BYTES_MAX).contains(&user.len()) || misleads {
        return Err(Error::invalid(t!(
            cx,
            "Enter a name of 1 to 255 bytes, without `User:`, `*` and invisible characters."
        ))
        .field("name"));
    }
    if !credentials(&cx.inspector().image(), user).is_empty() {
        let text =
            t!(cx, "This user exists already. [Change its password](url).", url = urls::user(user).join("password"));
        return Err(Error::conflict(text).field("name"));
    }

    store(&cx, user, &input.password, &initial(&cx)).await?;
    Ok(Outcome { applied: true, ..creation_effects(&cx, user) })
}

async fn change_password(cx: Context, input: NewPassword) -> Result<Outcome> {
    let credentials = existing(&cx)?;
    store(&cx, cx.name(), &input.password, &credentials).await?;
    Ok(Outcome { applied: true, ..password_effects(&cx, &credentials) })
}

async fn delete(cx: Context, input: UserDeletion) -> Result<Outcome> {
    let all = existing(&cx)?;
    let image = cx.inspector().image();
    let removal = acl_removal(&cx, &image);
    let outcome = deletion_effects(&cx, &removal);
    if input.dry_run {
        return Ok(outcome);
    }

    outcome.check_lockout(&cx, input.accept_lockout)?;
    let requests = all.into_iter().map(|(mechanism, _)| {
        let deletions = vec![ScramCredentialDeletion { name: cx.name().to_owned(), mechanism: mechanism.code() }];
        (mechanism, AlterUserScramCredentialsRequest { deletions, upsertions: Vec::new() })
    });

    // The passwords go last, so that the viewer can repeat the deletion. A viewer's own permissions must outlast them.
    if outcome.locks_out {
        alter_all(&cx, cx.name(), requests.collect()).await?;
        remove_acls(&cx, &removal).await?;
    } else {
        remove_acls(&cx, &removal).await?;
        alter_all(&cx, cx.name(), requests.collect()).await?;
    }
    until_published(&cx, |image| credentials(image, cx.name()).is_empty()).await;
    Ok(Outcome { applied: true, ..outcome })
}

async fn remove_acls(cx: &Context, removal: &UserRemoval<'_>) -> Result<()> {
    if !removal.placeholders.is_empty() {
        acl_change::create(cx, &removal.placeholders).await?;
    }
    if !removal.grants.is_empty() {
        acl_change::delete(cx, &removal.grants).await?;
    }
    Ok(())
}

fn password_form(cx: &Context, first: Markup, outcome: &Outcome, button: Markup, error: Option<&Error>) -> Markup {
    let fields = html! {
        (first)
        @for (label, field) in [(t!(cx, "Password"), "password"), (t!(cx, "Password again"), "repeated")] {
            (ui::input(label, field, "", error).kind("password").attribute("autocomplete", "new-password").required())
        }
        (ui::form_error(error))
        section { (outcome.render(cx)) }
        p.row { button.main { (button) } a href=(urls::users()) { (t!(cx, "Cancel")) } }
    };
    ui::post_form(cx, &cx.here(), "fields tall", fields)
}

fn creation_page(cx: &Context, user: &str, error: Option<&Error>) -> Response {
    let field = ui::input(t!(cx, "Name"), "name", user, error).attribute("autocomplete", "off").required();
    let form = password_form(cx, field.render(), &creation_effects(cx, "NAME"), t!(cx, "Create user"), error);
    change_page(cx, t!(cx, "Create user"), &ALTER, error, form)
}

async fn show_creation(cx: Context, _: NoInput) -> Result<Response> {
    Ok(creation_page(&cx, "", None))
}

async fn submit_creation(cx: Context, form: Form) -> Result<Response> {
    let attempt =
        async { create(cx.clone(), NewUser { name: form.name.clone(), password: form.password(&cx)? }).await };
    match attempt.await {
        Ok(_) => Ok(redirect(urls::users())),
        Err(error) => Ok(creation_page(&cx, &form.name, Some(&error))),
    }
}

fn password_title(cx: &Context) -> Markup {
    t!(cx, "Change the password of {user}", user = name(cx.name()))
}

fn password_page(cx: &Context, error: Option<&Error>) -> Result<Response> {
    let form = password_form(cx, html! {}, &password_effects(cx, &existing(cx)?), t!(cx, "Change password"), error);
    Ok(change_page(cx, password_title(cx), &ALTER, error, form))
}

async fn show_password(cx: Context, _: NoInput) -> Result<Response> {
    password_page(&cx, None)
}

async fn submit_password(cx: Context, form: Form) -> Result<Response> {
    let attempt = async { change_password(cx.clone(), NewPassword { password: form.password(&cx)? }).await };
    if let Err(error) = attempt.await {
        return password_page(&cx, Some(&error));
    }
    let text = t!(cx, "The password was changed. [Show all users](url).", url = urls::users());
    Ok(change_page(&cx, password_title(&cx), &ALTER, None, html! { p.note role="status" { (text) } }))
}

async fn show_deletion(cx: Context, _: NoInput) -> Result<Response> {
    let button = html! { button.delete { (t!(cx, "Delete user")) } };
    existing(&cx)?;
    let image = cx.inspector().image();
    let preview = deletion_effects(&cx, &acl_removal(&cx, &image)).preview(&cx, button, &urls::users());
    Ok(change_page(&cx, t!(cx, "Delete user {user}", user = name(cx.name())), &ALTER, None, preview))
}

async fn submit_deletion(cx: Context, Consent { accept_lockout }: Consent) -> Result<Response> {
    delete(cx, UserDeletion { dry_run: false, accept_lockout }).await?;
    Ok(redirect(urls::users()))
}
