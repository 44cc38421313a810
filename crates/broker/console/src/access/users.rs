//! The list of the users with SCRAM passwords.

use std::collections::BTreeSet;

use protocol::Principal;
use protocol::scram::ScramMechanism;
use server::monitoring::inspection::scram_mechanisms;

use super::{ALTER, ListQuery, list_page, may_change, on_cluster, require};
use crate::prelude::*;

pub(super) fn routes(routes: &mut Routes) {
    routes.page("/users", show);
    routes.json(Method::GET, "/users", Doc("listUsers", "Lists the users with SCRAM passwords."), gather);
}

#[derive(Serialize, JsonSchema)]
struct UserList {
    users: Vec<User>,
    paging: Paging,
}

#[derive(Serialize, JsonSchema)]
struct User {
    name: String,
    /// Such as `SCRAM-SHA-512`.
    mechanisms: Vec<&'static str>,
    /// Whether `super.users` of this broker has the user. It is null without `DescribeConfigs` on the cluster.
    super_user: Option<bool>,
}

/// Returns the mechanisms for which a user has a password, with their iterations.
pub(super) fn credentials(image: &metadata::Image, user: &str) -> Vec<(ScramMechanism, i32)> {
    let stored =
        |mechanism: ScramMechanism| Some((mechanism, image.security.scram(mechanism.code(), user)?.iterations));
    ScramMechanism::ALL.into_iter().filter_map(stored).collect()
}

/// Returns `None` if the viewer may not read the broker's settings.
pub(super) fn is_super_user(cx: &Context, user: &str) -> Option<bool> {
    require(cx, &[on_cluster(Operation::DescribeConfigs)]).ok()?;
    let config = cx.inspector().config();
    Some(config.authorization.as_ref().is_some_and(|rules| rules.super_users.contains(&Principal::user(user))))
}

async fn gather(cx: Context, query: ListQuery) -> Result<UserList> {
    require(&cx, &[on_cluster(Operation::Describe)])?;

    let image = cx.inspector().image();
    let all: BTreeSet<&str> = image.security.scram_credentials().map(|it| it.name.as_str()).collect();
    let matching: Vec<&str> = all.into_iter().filter(|user| contains(user, query.text())).collect();
    let (names, paging) = Paging::cut(matching, query.from, query.limit, Ord::cmp);

    let described = |user: &str| User {
        name: user.to_owned(),
        mechanisms: credentials(&image, user).iter().map(|(mechanism, _)| mechanism.name()).collect(),
        super_user: is_super_user(&cx, user),
    };
    Ok(UserList { users: names.into_iter().map(described).collect(), paging })
}

async fn show(cx: Context, query: ListQuery) -> Result<Response> {
    let content = gather(cx.clone(), query.clone()).await.map(|list| render(&cx, &query, &list));
    let create = html! { a.button href=(urls::users().join("new")) { (t!(cx, "Create user")) } };
    Ok(list_page(&cx, &urls::users(), ui::change(&cx, &ALTER, create), content))
}

fn render(cx: &Context, query: &ListQuery, list: &UserList) -> Html {
    let columns = [t!(cx, "User"), t!(cx, "Mechanisms"), html! { span.sr { (t!(cx, "Actions")) } }].map(Column::text);
    let table = ui::table("users", &columns, None, html! { @for user in &list.users { (row(cx, user)) } });
    html! {
        @if scram_mechanisms(&cx.inspector().config()).is_empty() {
            div.note {
                p { (t!(cx, "**No listener of this broker accepts SCRAM,** so these users cannot sign in yet. Add `SCRAM-SHA-512` to `sasl.enabled.mechanisms` of a SASL listener, or create the settings for a secured cluster:")) }
                (ui::code(cx, "yeoul security init --help"))
            }
        }
        (query.render(cx, &list.paging, table, t!(cx, "There are no users yet. Give each application its own user, so that it can have its own ACLs and quotas.")))
        p.more { (t!(cx, "This list has the users of SCRAM. Users of PLAIN, OAuth and certificates do not appear.")) }
    }
}

fn row(cx: &Context, user: &User) -> Html {
    html! {
        tr {
            th scope="row" { (name(&user.name)) @if user.super_user == Some(true) { " " small.tag { (t!(cx, "super user")) } } }
            td { @for mechanism in &user.mechanisms { small.tag { (mechanism) } " " } }
            td.actions {
                a href=(urls::acls().with("q", format!("User:{}", user.name))) { (t!(cx, "ACLs")) }
                " " a href=(urls::quotas().with("q", &user.name)) { (t!(cx, "Quotas")) }
                @if may_change(cx, &ALTER) {
                    " " a href=(urls::user(&user.name).join("password")) { (t!(cx, "Change password")) }
                    " " a href=(urls::user(&user.name).join("delete")) { (t!(cx, "Delete user")) }
                }
            }
        }
    }
}
