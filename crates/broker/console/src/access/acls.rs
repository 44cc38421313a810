//! The list of ACLs.

use authorizer::{Acl, PatternType, Permission, WILDCARD, WILDCARD_PRINCIPAL};
use protocol::UserGroups;

use super::{ALTER, ListQuery, has_authorizer, list_page, may_change, on_cluster, require};
use crate::prelude::*;

const AUTHORIZER: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";

pub(super) fn routes(routes: &mut Routes) {
    routes.page("/acls", show);
    routes.json(Method::GET, "/acls", Doc("listAcls", "Lists the ACLs, ordered by principal."), gather);
}

#[derive(Serialize, JsonSchema)]
struct AclList {
    /// False if the broker has no authorizer. The list is then empty.
    enabled: bool,
    acls: Vec<Rule>,
    paging: Paging,
}

/// An ACL, with the names that Kafka prints. They are also the input that deletes it.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Acl")]
struct Rule {
    principal: String,
    permission: &'static str,
    operation: &'static str,
    resource_type: &'static str,
    pattern_type: &'static str,
    name: String,
    host: String,
}

impl From<&Acl<'_>> for Rule {
    fn from(acl: &Acl<'_>) -> Rule {
        Rule {
            principal: acl.principal.to_owned(),
            permission: acl.permission.name(),
            operation: acl.operation.name(),
            resource_type: acl.resource.name(),
            pattern_type: acl.pattern.name(),
            name: acl.name.to_owned(),
            host: acl.host.to_owned(),
        }
    }
}

/// A filter must not hide the wildcards and prefixes that apply to a name.
fn concerns(acl: &Acl, text: &str) -> bool {
    let applies = match acl.pattern {
        _ if text.starts_with("User:") || text.starts_with(UserGroups::PREFIX) => acl.principal == WILDCARD_PRINCIPAL,
        PatternType::Prefixed => text.starts_with(acl.name),
        _ => acl.name == WILDCARD,
    };
    applies || contains(acl.principal, text) || contains(acl.name, text)
}

fn matching<'a>(cx: &Context, image: &'a metadata::Image, query: &ListQuery) -> Result<(Vec<Acl<'a>>, Paging)> {
    require(cx, &[on_cluster(Operation::Describe)])?;
    let mut found = Vec::new();
    if has_authorizer(cx) {
        let all = image.security.acls().map(|record| Acl::from(&**record));
        found.extend(all.filter(|acl| concerns(acl, query.text())));
    }
    Ok(Paging::cut(found, query.from, query.limit, |a, b| (a.principal, a).cmp(&(b.principal, b))))
}

async fn gather(cx: Context, query: ListQuery) -> Result<AclList> {
    let image = cx.inspector().image();
    let (acls, paging) = matching(&cx, &image, &query)?;
    Ok(AclList { enabled: has_authorizer(&cx), acls: acls.iter().map(Rule::from).collect(), paging })
}

async fn show(cx: Context, query: ListQuery) -> Result<Response> {
    if !has_authorizer(&cx) {
        return Ok(list_page(&cx, &urls::acls(), html! {}, Ok(disabled(&cx))));
    }

    let image = cx.inspector().image();
    let content = matching(&cx, &image, &query).map(|(acls, paging)| html! {
        (query.render(&cx, &paging, table(&cx, &acls), t!(cx, "There are no ACLs yet. An ACL allows or denies an operation to a user.")))
        p.more { (default_rule(&cx)) }
    });

    let create = html! { a.button href=(urls::acls().join("new")) { (t!(cx, "Create ACL")) } };
    Ok(list_page(&cx, &urls::acls(), ui::change(&cx, &ALTER, create), content))
}

/// Explains how to get an authorizer.
pub(super) fn disabled(cx: &Context) -> Html {
    html! {
        div.note {
            p { (t!(cx, "**This broker has no authorizer,** so each client may do everything. To use ACLs, add these settings to all nodes, and restart them:")) }
            (ui::code(cx, format!("{AUTHORIZER}\nsuper.users={};User:node", cx.viewer().principal)))
            p { (t!(cx, "`super.users` must name you and the nodes. All other clients then need ACLs. Without a login, a node or client is `User:ANONYMOUS`. For a new cluster, `yeoul security init` creates all settings.")) }
        }
    }
}

fn default_rule(cx: &Context) -> Html {
    if cx.inspector().config().authorization.as_ref().is_some_and(|rules| rules.allows_without_acls) {
        t!(cx, "Each client may use a resource without ACLs. An ACL that denies wins over an ACL that allows.")
    } else {
        t!(cx, "Only super users may use a resource without ACLs. An ACL that denies wins over an ACL that allows.")
    }
}

fn table(cx: &Context, acls: &[Acl]) -> Html {
    let may_delete = may_change(cx, &ALTER);
    let labels = [t!(cx, "Principal"), t!(cx, "Operation"), t!(cx, "Resource")].into_iter();
    let labels = labels.chain(may_delete.then(|| html! { span.sr { (t!(cx, "Actions")) } }));
    ui::table(
        "acls",
        &Vec::from_iter(labels.map(Column::text)),
        None,
        html! { @for acl in acls { (row(cx, acl, may_delete)) } },
    )
}

fn row(cx: &Context, acl: &Acl, may_delete: bool) -> Html {
    let query = serde_urlencoded::to_string(Rule::from(acl)).unwrap_or_default();
    html! {
        tr {
            th scope="row" {
                (name(acl.principal))
                @if acl.host != WILDCARD { " " small { (t!(cx, "from host {host}", host = name(acl.host))) } }
            }
            td {
                @if acl.permission == Permission::Deny { small.tag.deny { (t!(cx, "Deny")) } } @else { small.tag { (t!(cx, "Allow")) } }
                " " (format!("{:?}", acl.operation))
            }
            td.wrap { (resource(cx, acl)) }
            @if may_delete { td.actions { a href=(Url::of_request("/acls/delete", &query)) { (t!(cx, "Delete ACL")) } } }
        }
    }
}

/// Names the resources of an ACL.
pub(super) fn resource(cx: &Context, acl: &Acl) -> Html {
    html! {
        (format!("{:?}", acl.resource))
        @if acl.resource != ResourceType::Cluster { " " code { (name(acl.name)) } }
        @if acl.pattern == PatternType::Prefixed { " " small.tag { (t!(cx, "prefix")) } }
    }
}
