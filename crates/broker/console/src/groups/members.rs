//! The members of a group.

use std::collections::BTreeMap;
use std::sync::Arc;

use diagnostics::{Group, Member};

use super::{group, progress};
use crate::prelude::*;

/// The number of topics that a member's row shows.
const TOPICS_MAX: usize = 5;

/// A page of the list of members.
#[derive(Default, Deserialize, JsonSchema)]
pub(super) struct MembersQuery {
    /// The number of the first row, from 1.
    from: Option<usize>,
    /// The number of rows; 50 by default.
    limit: Option<usize>,
}

/// Members of a group, ordered by client id.
#[derive(Serialize, JsonSchema)]
pub(super) struct GroupMembers {
    pub(super) paging: Paging,
    members: Vec<AssignedMember>,
    #[serde(skip)]
    has_several_topics: bool,
}

/// A member with its partitions.
#[derive(Serialize, JsonSchema)]
struct AssignedMember {
    #[serde(flatten)]
    member: Member,
    /// The partition numbers for each topic that the viewer may describe.
    assignment: BTreeMap<Arc<str>, Vec<i32>>,
}

impl GroupMembers {
    pub(super) fn of(group: &Group, query: &MembersQuery) -> GroupMembers {
        let paging = Paging::new(group.members.len(), query.from, query.limit);
        let shown = group.members.iter().zip(0u32..).take(paging.to).skip(paging.from - 1);
        let assigned = |member: &Member| AssignedMember {
            member: Member { principal: None, ..member.clone() },
            assignment: BTreeMap::new(),
        };
        let mut members: BTreeMap<_, _> = shown.map(|(member, index)| (index, assigned(member))).collect();

        for (topic, read) in group.partitions() {
            for index in topic.members_of(read) {
                let Some(member) = members.get_mut(&index) else { continue };
                member.assignment.entry(topic.topic.clone()).or_default().push(read.partition);
            }
        }

        GroupMembers { paging, members: members.into_values().collect(), has_several_topics: group.topics.len() > 1 }
    }

    pub(super) fn table(&self, cx: &Context) -> Html {
        let columns = [
            Column::text(t!(cx, "Member")),
            Column::text(t!(cx, "Host")),
            Column::text(t!(cx, "Client")).wide_only(),
            Column::text(t!(cx, "Joined")),
            Column::text(t!(cx, "Partitions")).wide_only(),
        ];
        ui::table("members", &columns, None, html! { @for member in &self.members { (self.row(cx, member)) } })
    }

    fn row(&self, cx: &Context, AssignedMember { member, assignment }: &AssignedMember) -> Html {
        html! {
            tr id=(ui::row_id("member", &member.member_id)) {
                th scope="row" {
                    (name(&member.client_id))
                    @if let Some(instance) = &member.instance_id { " " small { (name(instance)) } }
                }
                td.wrap { (member.host) }
                td.lo.wrap { (member.software.as_deref().map_or_else(|| cx.unknown(), name)) }
                td { (member.joined_ms.map_or_else(|| cx.unknown(), |ms| cx.time(ms, Precision::Minute))) }
                td.lo.wrap {
                    @for (topic, numbers) in assignment.iter().take(TOPICS_MAX) {
                        div { @if self.has_several_topics { (topic) ": " } (progress::partition_ranges(numbers)) }
                    }
                    @if assignment.len() > TOPICS_MAX { "…" } @else if assignment.is_empty() { (progress::DASH) }
                }
            }
        }
    }
}

pub(super) async fn gather(cx: Context, query: MembersQuery) -> Result<GroupMembers> {
    let (_, group) = group::find(&cx).await?;
    Ok(GroupMembers::of(&group, &query))
}

pub(super) fn render(cx: &Context, view: &GroupMembers) -> Page {
    let body = html! {
        h1 { (t!(cx, "Members of {group}", group = ui::group_link(cx.name()))) }
        section #list data-live {
            @if view.paging.total == 0 { p { (t!(cx, "The group has no members.")) } }
            @else { (view.table(cx)) (ui::pages(cx, &view.paging)) }
        }
    };
    Page::new(Section::Groups, t!(cx, "Members of {group}", group = name(cx.name())), body).live()
}
