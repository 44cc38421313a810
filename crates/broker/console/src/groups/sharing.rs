//! The two applications that a coordinator has found in a group.

use diagnostics::{SharingKind, Side};

use super::group::GroupDetails;
use crate::prelude::*;

/// Returns the evidence and both sides. Empty without a finding.
pub(super) fn render(cx: &Context, view: &GroupDetails) -> Markup {
    let Some(sharing) = &view.sharing else { return html! {} };
    let columns = [t!(cx, "Application"), t!(cx, "Client"), t!(cx, "Topics")].map(Column::text);
    html! {
        h2 { (t!(cx, "Applications")) }
        p {
            (evidence(cx, sharing.kind))
            @if !sharing.is_warning { " " (t!(cx, "They can still belong to a single application.")) }
        }
        (ui::table("sides", &columns, None, html! { (row(cx, &sharing.first)) (row(cx, &sharing.second)) }))
    }
}

fn row(cx: &Context, side: &Side) -> Markup {
    let details = [&side.client_id].into_iter().chain(&side.hosts).chain(&side.principal).chain(&side.library);
    html! {
        tr {
            td { (name(side.label())) " " small { (tn!(cx, side.members, "{n} member", "{n} members")) } }
            td { (list(details)) }
            td { (list(side.topics.iter())) }
        }
    }
}

fn list<'a>(texts: impl Iterator<Item = &'a String>) -> Markup {
    html! { @for (index, text) in texts.enumerate() { @if index > 0 { ", " } (name(text)) } }
}

fn evidence(cx: &Context, kind: SharingKind) -> Markup {
    match kind {
        SharingKind::RejectedJoin => {
            t!(cx, "The coordinator rejected a join for its protocol, its assignors or its topology.")
        }
        SharingKind::OutsideCommits => {
            t!(cx, "A client that is not a member commits offsets while the group has members.")
        }
        SharingKind::AlternatingCommits => t!(cx, "Two connections take turns to commit the same partition."),
        SharingKind::ForeignAssignment => t!(cx, "A member got partitions of a topic to which it does not subscribe."),
        SharingKind::Principals => t!(cx, "The members have different principals."),
        SharingKind::Libraries => t!(cx, "The members use different client libraries."),
        SharingKind::Names => t!(cx, "The client ids of the members contain different names."),
        SharingKind::Topics => t!(cx, "The members have no topic in common."),
        SharingKind::ConnectTask => t!(cx, "Two members are the same task of Kafka Connect."),
    }
}
