//! Previews and executes the creation or deletion of an ACL.

use std::fmt::{Debug, Display};

use admin::access::acls::{self, Action, Author, Plan, SideEffect};
use admin::access::mistakes::Mistake;
use authorizer::{Acl, CLUSTER_NAME, PatternType, Permission, Subject, WILDCARD};
use protocol::ErrorCode;
use server::listeners_lacking_groups;

use super::acls::{disabled, resource};
use super::{ALTER, Consent, Outcome, change_page, choice, explain, has_authorizer, require, unknown_user};
use crate::prelude::*;
use crate::topics::until_published;

pub(super) fn routes(routes: &mut Routes) {
    routes.page("/acls/new", show_creation);
    routes.form("/acls/new", |cx: Context, form: Consent| confirm(cx, Action::Create, form));
    routes.page("/acls/delete", show_deletion);
    routes.form("/acls/delete", |cx: Context, form: Consent| confirm(cx, Action::Delete, form));
    let doc = Doc("createAcl", "Creates an ACL, or returns the effects of that.");
    routes.json(Method::POST, "/acls", doc, |cx: Context, input: Input| execute(cx, Action::Create, input));
    let doc = Doc("deleteAcl", "Deletes exactly one ACL, or returns the effects of that.");
    routes.json(Method::DELETE, "/acls", doc, |cx: Context, input: Input| execute(cx, Action::Delete, input));
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "AclChange")]
struct Input {
    /// Such as `User:shop`, or `User:*` for all users.
    principal: String,
    /// `ALLOW`, which is the default, or `DENY`.
    permission: Option<String>,
    /// Such as `READ` or `DESCRIBE_CONFIGS`.
    operation: Option<String>,
    /// Such as `TOPIC`, `GROUP`, `CLUSTER` or `TRANSACTIONAL_ID`.
    resource_type: Option<String>,
    /// `LITERAL`, which is the default, or `PREFIXED`.
    pattern_type: Option<String>,
    /// The name of the resource, its prefix, or `*`. The cluster needs none.
    name: String,
    /// An IP address or a CIDR range. The default is `*`.
    host: Option<String>,
    /// Only returns the effects.
    dry_run: bool,
    /// Permits a change after which the viewer can no longer change ACLs.
    accept_lockout: bool,
    /// From a dry run.
    fingerprint: Option<String>,
}

impl Input {
    fn acl(&self, cx: &Context) -> Result<Acl<'_>> {
        let resource = choice(cx, "resource_type", self.resource_type.as_deref(), ResourceType::VALUES)?;
        let patterns = [PatternType::Literal, PatternType::Prefixed];
        Ok(Acl {
            resource,
            name: if resource == ResourceType::Cluster { CLUSTER_NAME } else { &self.name },
            pattern: choice(cx, "pattern_type", self.pattern_type.as_deref().or(Some("LITERAL")), &patterns)?,
            principal: &self.principal,
            host: self.host.as_deref().unwrap_or(WILDCARD),
            operation: choice(cx, "operation", self.operation.as_deref(), Operation::VALUES)?,
            permission: choice(cx, "permission", self.permission.as_deref().or(Some("ALLOW")), Permission::VALUES)?,
        })
    }
}

pub(super) fn explain_mistake(cx: &Context, mistake: &Mistake) -> Error {
    let (field, text) = match mistake {
        Mistake::Principal(_) => {
            ("principal", t!(cx, "Write the principal as `User:NAME` or `Group:NAME`, or `User:*` for all users."))
        }
        Mistake::Pattern(..) => (
            "name",
            t!(
                cx,
                "Enter a name without spaces around it. A prefix needs no `*`. The exact name `*` matches all names."
            ),
        ),
        Mistake::Topic(_) => {
            ("name", t!(cx, "Enter a single topic. Its name has only ASCII letters, digits, `.`, `_` and `-`."))
        }
        Mistake::Owner(_) => ("name", t!(cx, "Write the owner of the tokens as `User:NAME`.")),
        Mistake::Host(_) => (
            "host",
            t!(cx, "Enter an IP address, a range such as `10.1.0.0/16`, or `*`. A host name matches no client."),
        ),
        Mistake::Operation(resource) => {
            let list = Vec::from_iter(resource.operations().iter().map(|it| format!("{it:?}"))).join(", ");
            ("operation", t!(cx, "This type of resource has only these operations: {list}.", list = list))
        }
    };
    Error::invalid(text).field(field)
}

async fn plan(cx: &Context, action: Action, input: &Input) -> Result<(Plan, Outcome)> {
    let acl = &input.acl(cx)?;
    require(cx, &ALTER)?;
    let config = cx.inspector().config();
    let image = cx.inspector().image();
    let viewer = cx.viewer();
    let Some(rules) = &config.authorization else {
        let text = t!(cx, "This broker has no authorizer. Set `authorizer.class.name` first.");
        return Err(Error::kafka(ErrorCode::SecurityDisabled, text));
    };

    let author = Author {
        subject: Subject {
            acls: image.security.acl_index(),
            allows_without_acls: rules.allows_without_acls,
            principal: &viewer.principal,
            groups: viewer.groups.as_deref(),
            address: viewer.address.ip(),
        },
        is_super_user: rules.super_users.contains(&viewer.principal),
        lacks_groups: !listeners_lacking_groups(&config).is_empty(),
    };
    let plan = acls::plan(&mut cx.cluster(), author, action, acl).await.map_err(|it| explain(cx, "", it))?;

    let mut effects = vec![(Tone::Plain, meaning(cx, acl))];
    effects.extend(plan.unknown_user.iter().map(|user| (Tone::Warning, unknown_user(cx, user))));
    effects.extend(plan.side_effects.iter().map(|effect| warning(cx, *effect)));
    let command = if has_command(acl) { command(cx, action, acl).to_string() } else { String::new() };
    let outcome =
        Outcome { applied: false, effects, locks_out: plan.locks_out(), command, fingerprint: plan.fingerprint() };
    Ok((plan, outcome))
}

fn meaning(cx: &Context, acl: &Acl) -> Html {
    let user = name(acl.principal);
    let operation = format!("{:?}", acl.operation);
    let target = resource(cx, acl);
    let host = name(acl.host);

    if acl.permission == Permission::Deny {
        t!(
            cx,
            "This ACL **denies** `{operation}` on {target} to **{user}**, from host `{host}`.",
            operation = operation,
            target = target,
            user = user,
            host = host
        )
    } else {
        t!(
            cx,
            "This ACL **allows** `{operation}` on {target} to **{user}**, from host `{host}`.",
            operation = operation,
            target = target,
            user = user,
            host = host
        )
    }
}

fn warning(cx: &Context, effect: SideEffect) -> (Tone, Html) {
    let text = match effect {
        SideEffect::Closes => t!(
            cx,
            "**The first ACL closes a resource.** Until now, each client could use it. Afterwards, all clients except super users need an ACL for it."
        ),
        SideEffect::Opens => t!(
            cx,
            "**Without its last ACL, a resource is open to each client,** because `allow.everyone.if.no.acl.found` is true."
        ),
        SideEffect::LocksOut => t!(
            cx,
            "**You lock yourself out:** you can no longer change ACLs here. Only another administrator can undo this."
        ),
        SideEffect::RestrictsViewer => t!(cx, "You lose some of your own permissions for this resource."),
        SideEffect::RestrictsNodes => t!(
            cx,
            "Nodes that are no super users need `ClusterAction` on the cluster. Without it, the cluster stops working."
        ),
    };

    let is_mild = matches!(effect, SideEffect::RestrictsViewer | SideEffect::RestrictsNodes);
    (if is_mild { Tone::Warning } else { Tone::Critical }, text)
}

/// Like Kafka's tool, `yeoul acls` trims its arguments, so it would delete another ACL.
/// It has no prefixes for the cluster.
fn has_command(acl: &Acl) -> bool {
    [acl.principal, acl.name, acl.host].iter().all(|text| text.trim() == *text)
        && (acl.resource, acl.pattern) != (ResourceType::Cluster, PatternType::Prefixed)
}

fn command(cx: &Context, action: Action, acl: &Acl) -> Command {
    let effect = acl.permission.name().to_lowercase();

    let mut command = Command::new(cx, "acls").flag(if action == Action::Create { "--add" } else { "--remove" });
    command = command.option(&format!("--{effect}-principal"), acl.principal);
    if acl.host != WILDCARD {
        command = command.option(&format!("--{effect}-host"), acl.host);
    }
    command = command.option("--operation", format!("{:?}", acl.operation));

    command = match acl.resource {
        ResourceType::Cluster => command.flag("--cluster"),
        ResourceType::User => command.option("--user-principal", acl.name),
        other => command.option(&format!("--{}", other.name().to_lowercase().replace('_', "-")), acl.name),
    };
    if acl.pattern == PatternType::Prefixed { command.option("--resource-pattern-type", "prefixed") } else { command }
}

async fn execute(cx: Context, action: Action, input: Input) -> Result<Outcome> {
    let (plan, outcome) = plan(&cx, action, &input).await?;
    if input.dry_run {
        return Ok(outcome);
    }

    let applied = plan.apply(&mut cx.cluster(), input.fingerprint.as_deref(), input.accept_lockout).await;
    applied.map_err(|failure| explain(&cx, "", failure))?;
    let acl = input.acl(&cx)?;
    let exists = |image: &metadata::Image| image.security.acls().any(|record| Acl::from(&**record) == acl);
    until_published(&cx, |image| exists(image) == (action == Action::Create)).await;
    Ok(Outcome { applied: true, ..outcome })
}

/// The form has the address of its preview, so it applies the ACL that the viewer has seen.
async fn confirm(cx: Context, action: Action, Consent { accept_lockout, fingerprint }: Consent) -> Result<Response> {
    let input = Input { dry_run: false, accept_lockout, fingerprint: Some(fingerprint), ..cx.query::<Input>()? };
    execute(cx, action, input).await?;
    Ok(redirect(urls::acls()))
}

async fn show_deletion(cx: Context, input: Input) -> Result<Response> {
    let button = html! { button.delete { (t!(cx, "Delete ACL")) } };
    let preview = plan(&cx, Action::Delete, &input).await?.1.preview(&cx, button, &urls::acls());
    Ok(change_page(&cx, t!(cx, "Delete ACL"), &ALTER, None, preview))
}

async fn show_creation(cx: Context, input: Input) -> Result<Response> {
    let outcome = match input.operation {
        Some(_) => plan(&cx, Action::Create, &input).await.map(|(_, outcome)| Some(outcome)),
        None => Ok(None),
    };
    let error = outcome.as_ref().err();
    let content = html! {
        @if has_authorizer(&cx) { (form(&cx, &input, error)) } @else { (disabled(&cx)) }
        @if let Ok(Some(outcome)) = &outcome { (outcome.preview(&cx, html! { button.main { (t!(cx, "Create ACL")) } }, &urls::acls())) }
    };
    Ok(change_page(&cx, t!(cx, "Create ACL"), &ALTER, error, content))
}

fn options<T: Debug + Display>(values: &[T]) -> Vec<(String, Html)> {
    values.iter().map(|value| (value.to_string(), format!("{value:?}").to_html())).collect()
}

fn form(cx: &Context, input: &Input, error: Option<&Error>) -> Html {
    let chosen = |value: &Option<String>, default: &str| value.as_deref().unwrap_or(default).to_uppercase();
    let permissions = [("ALLOW", t!(cx, "Allow")), ("DENY", t!(cx, "Deny"))];
    let patterns = [("LITERAL", t!(cx, "exact name")), ("PREFIXED", t!(cx, "prefix"))];

    html! {
        form.fields.tall action=(urls::acls().join("new")) {
            p { (t!(cx, "A producer needs `Write` on its topic. A consumer needs `Read` on its topic, and `Read` on its group.")) }
            div.fields {
                (ui::input(t!(cx, "Principal"), "principal", &input.principal, error).attribute("placeholder", "User:shop").required())
                (ui::input(t!(cx, "Host"), "host", input.host.as_deref().unwrap_or(WILDCARD), error))
            }
            div.fields {
                (ui::select(t!(cx, "Permission"), "permission", &chosen(&input.permission, "ALLOW"), permissions))
                (ui::select(t!(cx, "Operation"), "operation", &chosen(&input.operation, "READ"), options(Operation::VALUES)))
            }
            div.fields.resource {
                (ui::select(t!(cx, "Resource"), "resource_type", &chosen(&input.resource_type, "TOPIC"), options(ResourceType::VALUES)))
                (ui::select(t!(cx, "Pattern"), "pattern_type", &chosen(&input.pattern_type, "LITERAL"), patterns))
                (ui::input(t!(cx, "Name"), "name", &input.name, error))
            }
            (ui::form_error(error))
            button { (t!(cx, "Preview change")) }
        }
    }
}
