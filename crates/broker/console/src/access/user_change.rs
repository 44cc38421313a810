//! Creates and deletes users, and changes their passwords.
//! A password occurs only in the body of a request, and in no response.

use admin::access::users::{Credentials, Deletion, Password, initial};
use metadata::Image;
use protocol::scram::ScramMechanism;
use server::monitoring::inspection::scram_mechanisms;

use super::acls::resource;
use super::users::{credentials, is_super_user};
use super::{ALTER, Consent, Outcome, change_page, explain, has_authorizer, require};
use crate::operation;
use crate::prelude::*;
use crate::topics::until_published;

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
    /// From a dry run.
    fingerprint: Option<String>,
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

fn enabled_mechanisms(cx: &Context) -> Vec<ScramMechanism> {
    scram_mechanisms(&cx.inspector().config()).into_iter().collect()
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

fn node_warning(cx: &Context) -> Option<(Tone, Html)> {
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
        command: password_commands(cx, user, &initial(&enabled_mechanisms(cx))),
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

fn deletion_effects(cx: &Context, plan: &Deletion) -> Outcome {
    let effects = [
        Some((Tone::Critical, t!(cx, "**Deletes all SCRAM passwords of the user.** You cannot undo this."))),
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
    for acl in plan.grants.iter().map(|(pattern, entry)| pattern.acl(entry)) {
        let text = t!(
            cx,
            "Deletes the ACL that allows `{operation}` on {target}, from host `{host}`.",
            operation = format!("{:?}", acl.operation),
            target = resource(cx, &acl),
            host = name(acl.host)
        );
        effects.push((Tone::Plain, text));
    }
    for acl in plan.placeholders.iter().map(|(pattern, entry)| pattern.acl(entry)) {
        let text = t!(
            cx,
            "Adds an ACL for `{principal}` on {target}. It matches no client, and keeps the resource closed.",
            principal = name(acl.principal),
            target = resource(cx, &acl)
        );
        effects.push((Tone::Plain, text));
    }

    let mut command = Command::new(cx, "users delete").flag("--execute");
    if cx.name().starts_with('-') {
        command = command.flag("--");
    }
    Outcome {
        effects,
        command: command.flag(cx.name()).to_string(),
        fingerprint: plan.fingerprint(),
        ..Outcome::default()
    }
}

async fn store(cx: &Context, user: &str, plan: Password, password: String) -> Result<()> {
    let mechanisms = Vec::from_iter(plan.credentials.iter().map(|(mechanism, _)| mechanism.code()));
    let salt = |image: &Image, code: i8| image.security.scram(code, user).map(|it| it.salt.clone());
    let before = cx.inspector().image();
    let applied = operation::run(cx, async move |mut cluster| plan.apply(&mut cluster, &password).await).await?;
    applied.map_err(|failure| explain(cx, user, failure))?;

    // The salt is new, so it shows that the image has this password.
    until_published(cx, |image| mechanisms.iter().all(|code| salt(image, *code) != salt(&before, *code))).await;
    Ok(())
}

async fn create(cx: Context, input: NewUser) -> Result<Outcome> {
    require(&cx, &ALTER)?;
    let user = input.name.trim();
    let plan = Password::plan_user(&mut cx.cluster(), user, &enabled_mechanisms(&cx)).await;
    store(&cx, user, plan.map_err(|failure| explain(&cx, user, failure))?, input.password).await?;
    Ok(Outcome { applied: true, ..creation_effects(&cx, user) })
}

async fn plan_password(cx: &Context) -> Result<Password> {
    require(cx, &ALTER)?;
    Password::plan(&mut cx.cluster(), cx.name()).await.map_err(|failure| explain(cx, cx.name(), failure))
}

async fn change_password(cx: Context, input: NewPassword) -> Result<Outcome> {
    let plan = plan_password(&cx).await?;
    let outcome = password_effects(&cx, &plan.credentials);
    store(&cx, cx.name(), plan, input.password).await?;
    Ok(Outcome { applied: true, ..outcome })
}

async fn plan_deletion(cx: &Context) -> Result<Deletion> {
    require(cx, &ALTER)?;
    let may_open = cx.inspector().config().authorization.as_ref().is_some_and(|rules| rules.allows_without_acls);
    let plan = Deletion::plan(&mut cx.cluster(), cx.name(), is_viewer(cx).then(|| cx.name()), may_open).await;
    plan.map_err(|failure| explain(cx, cx.name(), failure))
}

async fn delete(cx: Context, UserDeletion { dry_run, fingerprint }: UserDeletion) -> Result<Outcome> {
    let plan = plan_deletion(&cx).await?;
    let outcome = deletion_effects(&cx, &plan);
    if dry_run {
        return Ok(outcome);
    }

    let applied = operation::run(&cx, async move |mut cluster| plan.apply(&mut cluster, fingerprint.as_deref()).await);
    applied.await?.map_err(|failure| explain(&cx, cx.name(), failure))?;
    until_published(&cx, |image| credentials(image, cx.name()).is_empty()).await;
    Ok(Outcome { applied: true, ..outcome })
}

fn password_form(cx: &Context, first: Html, outcome: &Outcome, button: Html, error: Option<&Error>) -> Html {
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
    let form = password_form(cx, field.to_html(), &creation_effects(cx, "NAME"), t!(cx, "Create user"), error);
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

fn password_title(cx: &Context) -> Html {
    t!(cx, "Change the password of {user}", user = name(cx.name()))
}

async fn password_page(cx: &Context, error: Option<&Error>) -> Result<Response> {
    let effects = password_effects(cx, &plan_password(cx).await?.credentials);
    let form = password_form(cx, html! {}, &effects, t!(cx, "Change password"), error);
    Ok(change_page(cx, password_title(cx), &ALTER, error, form))
}

async fn show_password(cx: Context, _: NoInput) -> Result<Response> {
    password_page(&cx, None).await
}

async fn submit_password(cx: Context, form: Form) -> Result<Response> {
    let attempt = async { change_password(cx.clone(), NewPassword { password: form.password(&cx)? }).await };
    if let Err(error) = attempt.await {
        return password_page(&cx, Some(&error)).await;
    }
    let text = t!(cx, "The password was changed. [Show all users](url).", url = urls::users());
    Ok(change_page(&cx, password_title(&cx), &ALTER, None, html! { p.note role="status" { (text) } }))
}

async fn show_deletion(cx: Context, _: NoInput) -> Result<Response> {
    let plan = plan_deletion(&cx).await?;
    let label = match plan.grants.len() {
        0 => t!(cx, "Delete user"),
        count => tn!(cx, count, "Delete user and {n} ACL", "Delete user and {n} ACLs"),
    };
    let preview = deletion_effects(&cx, &plan).preview(&cx, html! { button.delete { (label) } }, &urls::users());
    Ok(change_page(&cx, t!(cx, "Delete user {user}", user = name(cx.name())), &ALTER, None, preview))
}

async fn submit_deletion(cx: Context, Consent { fingerprint, .. }: Consent) -> Result<Response> {
    delete(cx, UserDeletion { dry_run: false, fingerprint: Some(fingerprint) }).await?;
    Ok(redirect(urls::users()))
}
