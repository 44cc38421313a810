//! Previews and stores the reservation of a group, like `yeoul groups reserve --adopt`.

use admin::groups::reservation::{self, Change, Mode, Plan, Refusal};
use admin::{Failure, fingerprint};

use super::{cluster, errors};
use crate::prelude::*;

/// The number of rejected members that the preview names.
const MEMBERS_MAX: usize = 10;

/// The owner and the conditions, with the names of the command's flags. An empty condition admits all clients.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
pub(super) struct Form {
    owner: String,
    client_id: String,
    principal: String,
    /// The digest of the rejected clients in the preview.
    rejected: String,
}

impl Form {
    /// Returns the values of [`Change::values`].
    fn values(&self) -> [Option<&str>; 4] {
        [self.owner.trim(), self.client_id.trim(), self.principal.trim(), ""]
            .map(|value| (!value.is_empty()).then_some(value))
    }

    fn fields(&self) -> impl Iterator<Item = (&str, &str)> {
        ["owner", "client-id", "principal"]
            .into_iter()
            .zip(self.values())
            .filter_map(|(key, value)| Some((key, value?)))
    }
}

async fn plan(cx: &Context, form: &Form) -> Result<Plan> {
    let values = form.values().map(|value| value.map(str::to_owned));
    if !matches!(values, [Some(_), Some(_), ..] | [Some(_), _, Some(_), _]) {
        return Err(Error::invalid(t!(cx, "A reservation needs an owner, and a client id or a principal.")));
    }

    let change = Change { group: cx.name().to_owned(), values, mode: Mode::Adopt };
    reservation::plan(&mut cluster(cx)?, change).await.map_err(|failure| failed(cx, failure))
}

fn failed(cx: &Context, failure: Failure<Refusal>) -> Error {
    match failure {
        Failure::Request(error) => errors::of_request(cx, &error),
        Failure::Refused(Refusal::OtherOwner { .. }) => Error {
            command: Some(Command::on_group(cx, "groups release").to_string()),
            ..Error::conflict(t!(cx, "The group is reserved for another owner. This command ends the reservation:"))
        },
        Failure::Refused(Refusal::Outdated) => Error::conflict(t!(
            cx,
            "Nothing was changed, because the reservation rejects other members than in the preview. [Open the group](url)",
            url = urls::group(cx.name())
        )),
        Failure::Refused(refusal) => Error::conflict(refusal.to_string()),
    }
}

pub(super) async fn preview(cx: Context, form: Form) -> Result<Response> {
    let plan = plan(&cx, &form).await?;
    let rejected = &plan.rejected;
    let url = urls::group(cx.name());

    let command = Command::on_group(&cx, "groups reserve").flag("--adopt");
    let command = form.fields().fold(command, |command, (key, value)| command.option(&format!("--{key}"), value));
    let conditions = Vec::from_iter(form.fields().skip(1).map(|(key, value)| format!("{key}={value}"))).join(", ");

    let needed = [(Operation::AlterConfigs, ResourceType::Group, cx.name())];
    let fields = html! {
        @for (key, value) in form.fields() { input type="hidden" name=(key) value=(value); }
        input type="hidden" name="rejected" value=(fingerprint(&plan.rejected_clients()));
        @if rejected.is_empty() { button.main { (t!(cx, "Reserve group")) } } @else {
            button.delete { (tn!(cx, rejected.len(), "Reserve group and reject {n} member", "Reserve group and reject {n} members")) }
        }
        a href=(url) { (t!(cx, "Cancel")) }
    };
    let content = html! {
        section {
            ul.effects {
                li { (t!(cx, "Reserves the group for {owner}. Only clients with `{conditions}` can join or commit. This replaces earlier conditions.", owner = name(&form.owner), conditions = name(&conditions))) }
                li.critical[!rejected.is_empty()] {
                    (tn!(cx, rejected.len(), "It rejects {n} current member.", "It rejects {n} current members."))
                    @for (member, _) in rejected.iter().take(MEMBERS_MAX) { br; (name(&member.client_id)) " (" (name(&member.host)) ")" }
                }
                li { (t!(cx, "This count includes members whose required principal is not known yet. It omits consumers that assign their own partitions.")) }
            }
            (ui::terminal(&cx, command.flag("--execute").to_string()))
            (ui::obstacle(&cx, &needed).unwrap_or_else(|| ui::post_form(&cx, &url.join("reserve"), "row", fields)))
        }
    };
    Ok(page(&cx, content))
}

pub(super) async fn confirm(cx: Context, form: Form) -> Result<Response> {
    cx.require(Operation::AlterConfigs, ResourceType::Group, cx.name())?;
    let plan = plan(&cx, &form).await?;
    if fingerprint(&plan.rejected_clients()) != form.rejected {
        return Err(failed(&cx, Failure::Refused(Refusal::Outdated)));
    }
    reservation::apply(&mut cx.cluster(), &plan).await.map_err(|failure| failed(&cx, failure))?;

    let release = Command::on_group(&cx, "groups release");
    let text = t!(cx, "The group is reserved. This command ends the reservation:");
    Ok(page(&cx, html! { div.note role="status" { p { (text) } (release.render(&cx)) } }))
}

fn page(cx: &Context, content: Html) -> Response {
    let title = |group: Html| t!(cx, "Reserve group {group}", group = group);
    let body = html! { h1 { (title(ui::group_link(cx.name()))) } (content) };
    Page::new(Section::Groups, title(name(cx.name())), body).respond(cx)
}
