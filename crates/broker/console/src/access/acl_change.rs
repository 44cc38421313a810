//! Previews and executes the creation or deletion of an ACL.

use std::collections::BTreeSet;
use std::fmt::{Debug, Display};

use authorizer::{Acl, CLUSTER_NAME, Hosts, PatternType, Permission, Subject, WILDCARD};
use protocol::messages::create_acls_request::AclCreation;
use protocol::messages::delete_acls_request::DeleteAclsFilter;
use protocol::messages::{CreateAclsRequest, DeleteAclsRequest};
use protocol::{ErrorCode, UserGroups};
use server::listeners_lacking_groups;

use super::acl_effects::{Action, SideEffect, side_effects};
use super::acls::{disabled, resource};
use super::{ALTER, Consent, Outcome, change_page, choice, has_authorizer, require};
use crate::prelude::*;
use crate::topics::{check, send, until_published};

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

/// Rejects the mistakes that Kafka accepts, although the ACL then matches nothing or locks clients out.
fn check_new(cx: &Context, acl: &Acl) -> Result<()> {
    let is_name = |text: &str| !text.is_empty() && text.trim() == text && (text == WILDCARD || !text.ends_with('*'));
    let is_named = |resource| acl.resource == resource && acl.name != WILDCARD;
    let fits_topic = |character: char| character.is_ascii_alphanumeric() || "._-".contains(character);
    let operations = acl.resource.operations();
    let is_user = acl.principal.strip_prefix("User:").is_some_and(is_name);
    let is_group = acl.principal.strip_prefix(UserGroups::PREFIX).is_some_and(|name| is_name(name) && name != WILDCARD);

    let (field, text) = if !is_user && !is_group {
        ("principal", t!(cx, "Write the principal as `User:NAME` or `Group:NAME`, or `User:*` for all users."))
    } else if !is_name(acl.name) || (acl.name == WILDCARD && acl.pattern == PatternType::Prefixed) {
        (
            "name",
            t!(
                cx,
                "Enter a name without spaces around it. A prefix needs no `*`. The exact name `*` matches all names."
            ),
        )
    } else if is_named(ResourceType::Topic) && !acl.name.chars().all(fits_topic) {
        ("name", t!(cx, "Enter a single topic. Its name has only ASCII letters, digits, `.`, `_` and `-`."))
    } else if is_named(ResourceType::User) && !acl.name.starts_with("User:") {
        ("name", t!(cx, "Write the owner of the tokens as `User:NAME`."))
    } else if Hosts::parse(acl.host) == Hosts::Nothing {
        ("host", t!(cx, "Enter an IP address, a range such as `10.1.0.0/16`, or `*`. A host name matches no client."))
    } else if acl.is_group_denial() && !listeners_lacking_groups(&cx.inspector().config()).is_empty() {
        (
            "principal",
            t!(
                cx,
                "A listener does not read the groups in OAuth tokens, so this denial would make it refuse all tokens. Set `yeoul.sasl.oauthbearer.groups.claim` on all nodes first."
            ),
        )
    } else if acl.operation != Operation::All && !operations.contains(&acl.operation) {
        let list = Vec::from_iter(operations.iter().map(|operation| format!("{operation:?}"))).join(", ");
        ("operation", t!(cx, "This type of resource has only these operations: {list}.", list = list))
    } else {
        return Ok(());
    };
    Err(Error::invalid(text).field(field))
}

fn exists(image: &metadata::Image, acl: &Acl) -> bool {
    image.security.acls().any(|record| Acl::from(&**record) == *acl)
}

fn effects(cx: &Context, action: Action, acl: &Acl) -> Result<Outcome> {
    require(cx, &ALTER)?;
    let config = cx.inspector().config();
    let image = cx.inspector().image();
    let viewer = cx.viewer();

    let Some(rules) = &config.authorization else {
        let text = t!(cx, "This broker has no authorizer. Set `authorizer.class.name` first.");
        return Err(Error::kafka(ErrorCode::SecurityDisabled, text));
    };
    if action == Action::Create {
        check_new(cx, acl)?;
    } else if !exists(&image, acl) {
        return Err(Error::not_found(t!(cx, "There is no such ACL. [Show all ACLs](url).", url = urls::acls())));
    }

    let acls = image.security.acl_index();
    let allows_without_acls = rules.allows_without_acls;
    let address = viewer.address.ip();
    let groups = viewer.groups.as_deref();
    let subject = Subject { acls, allows_without_acls, principal: &viewer.principal, groups, address };
    let found = side_effects(subject, rules.super_users.contains(&viewer.principal), action, acl);
    let warnings = found.iter().map(|effect| warning(cx, *effect));

    Ok(Outcome {
        applied: false,
        effects: [(Tone::Plain, meaning(cx, acl))].into_iter().chain(warnings).collect(),
        locks_out: found.contains(&SideEffect::LocksOut),
        command: if has_command(acl) { command(cx, action, acl).to_string() } else { String::new() },
    })
}

fn meaning(cx: &Context, acl: &Acl) -> Markup {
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

fn warning(cx: &Context, effect: SideEffect) -> (Tone, Markup) {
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
    let acl = input.acl(&cx)?;
    let outcome = effects(&cx, action, &acl)?;
    if input.dry_run {
        return Ok(outcome);
    }

    outcome.check_lockout(&cx, input.accept_lockout)?;
    match action {
        Action::Create => create(&cx, &[acl].into()).await?,
        Action::Delete => delete(&cx, &[acl].into()).await?,
    }

    until_published(&cx, |image| exists(image, &acl) == (action == Action::Create)).await;
    Ok(Outcome { applied: true, ..outcome })
}

pub(super) async fn create(cx: &Context, acls: &BTreeSet<Acl<'_>>) -> Result<()> {
    let creation = |acl: &Acl| AclCreation {
        resource_type: acl.resource.code(),
        resource_name: acl.name.to_owned(),
        resource_pattern_type: acl.pattern.code(),
        principal: acl.principal.to_owned(),
        host: acl.host.to_owned(),
        operation: acl.operation.code(),
        permission_type: acl.permission.code(),
    };

    let request = CreateAclsRequest { creations: acls.iter().map(creation).collect() };
    for result in send(cx, &request).await?.results {
        check(&t!(cx, "The change failed."), result.error_code, result.error_message.as_deref())?;
    }
    Ok(())
}

pub(super) async fn delete(cx: &Context, acls: &BTreeSet<Acl<'_>>) -> Result<()> {
    let filter = |acl: &Acl| DeleteAclsFilter {
        resource_type_filter: acl.resource.code(),
        resource_name_filter: Some(acl.name.to_owned()),
        pattern_type_filter: acl.pattern.code(),
        principal_filter: Some(acl.principal.to_owned()),
        host_filter: Some(acl.host.to_owned()),
        operation: acl.operation.code(),
        permission_type: acl.permission.code(),
    };

    let request = DeleteAclsRequest { filters: acls.iter().map(filter).collect() };
    let failed = t!(cx, "The change failed.");
    for result in send(cx, &request).await?.filter_results {
        check(&failed, result.error_code, result.error_message.as_deref())?;
        for deleted in &result.matching_acls {
            check(&failed, deleted.error_code, deleted.error_message.as_deref())?;
        }
    }
    Ok(())
}

/// The form has the address of its preview, so it applies the ACL that the viewer has seen.
async fn confirm(cx: Context, action: Action, Consent { accept_lockout }: Consent) -> Result<Response> {
    let input = Input { dry_run: false, accept_lockout, ..cx.query::<Input>()? };
    execute(cx, action, input).await?;
    Ok(redirect(urls::acls()))
}

async fn show_deletion(cx: Context, input: Input) -> Result<Response> {
    let button = html! { button.delete { (t!(cx, "Delete ACL")) } };
    let preview = effects(&cx, Action::Delete, &input.acl(&cx)?)?.preview(&cx, button, &urls::acls());
    Ok(change_page(&cx, t!(cx, "Delete ACL"), &ALTER, None, preview))
}

async fn show_creation(cx: Context, input: Input) -> Result<Response> {
    let outcome = input.operation.as_ref().map(|_| effects(&cx, Action::Create, &input.acl(&cx)?)).transpose();
    let error = outcome.as_ref().err();
    let content = html! {
        @if has_authorizer(&cx) { (form(&cx, &input, error)) } @else { (disabled(&cx)) }
        @if let Ok(Some(outcome)) = &outcome { (outcome.preview(&cx, html! { button.main { (t!(cx, "Create ACL")) } }, &urls::acls())) }
    };
    Ok(change_page(&cx, t!(cx, "Create ACL"), &ALTER, error, content))
}

fn options<T: Debug + Display>(values: &[T]) -> Vec<(String, Markup)> {
    values.iter().map(|value| (value.to_string(), format!("{value:?}").render())).collect()
}

fn form(cx: &Context, input: &Input, error: Option<&Error>) -> Markup {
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
