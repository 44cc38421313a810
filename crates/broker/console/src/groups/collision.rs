//! The two applications that a coordinator has found in a group.

use diagnostics::{CollisionKind, Side};

use super::group::GroupDetails;
use crate::prelude::*;

/// Returns the evidence and both sides. Empty without a finding.
pub(super) fn render(cx: &Context, view: &GroupDetails) -> Html {
    let Some(collision) = &view.collision else { return html! {} };
    let columns = [t!(cx, "Application"), t!(cx, "Client"), t!(cx, "Topics")].map(Column::text);
    html! {
        h2 { (t!(cx, "Applications")) }
        p {
            (evidence(cx, collision.kind))
            @if !collision.is_warning { " " (t!(cx, "They can still belong to a single application.")) }
        }
        (ui::table("sides", &columns, None, html! { (row(cx, &collision.first)) (row(cx, &collision.second)) }))
    }
}

fn row(cx: &Context, side: &Side) -> Html {
    let details = [&side.client_id].into_iter().chain(&side.hosts).chain(&side.principal).chain(&side.library);
    html! {
        tr {
            td { (name(side.label())) " " small { (tn!(cx, side.members, "{n} member", "{n} members")) } }
            td { (list(details)) }
            td { (list(side.topics.iter())) }
        }
    }
}

fn list<'a>(texts: impl Iterator<Item = &'a String>) -> Html {
    html! { @for (index, text) in texts.enumerate() { @if index > 0 { ", " } (name(text)) } }
}

fn evidence(cx: &Context, kind: CollisionKind) -> Html {
    match kind {
        CollisionKind::RejectedJoin => {
            t!(cx, "The coordinator rejected a join for its protocol, its assignors or its topology.")
        }
        CollisionKind::OutsideCommits => {
            t!(cx, "A client that is not a member commits offsets while the group has members.")
        }
        CollisionKind::AlternatingCommits => t!(cx, "Two connections take turns to commit the same partition."),
        CollisionKind::ForeignAssignment => {
            t!(cx, "A member got partitions of a topic to which it does not subscribe.")
        }
        CollisionKind::Principals => t!(cx, "The members have different principals."),
        CollisionKind::Libraries => t!(cx, "The members use different client libraries."),
        CollisionKind::Names => t!(cx, "The client ids of the members contain different names."),
        CollisionKind::Topics => t!(cx, "The members have no topic in common."),
        CollisionKind::ConnectTask => t!(cx, "Two members are the same task of Kafka Connect."),
    }
}
