//! The list of groups, the pages and actions of a group, and the groups of a topic.

pub(crate) mod advice;
mod collision;
mod delete;
mod errors;
mod group;
mod list;
mod members;
pub(crate) mod progress;
mod readers;
mod reserve;
mod reset;
mod reset_form;
mod reset_page;
mod skip;

use crate::prelude::*;

/// Adds the pages and their JSON.
pub(crate) fn routes(routes: &mut Routes) {
    routes.view("/groups", Doc("listGroups", "Lists the groups with their lag."), list::gather, list::render);
    let doc = Doc("getGroup", "Returns the lag of a group, its cause, and the partitions and members.");
    routes.view("/groups/{id}", doc, group::gather, group::render);
    let doc = Doc("listGroupMembers", "Lists the members of a group.");
    routes.view("/groups/{id}/members", doc, members::gather, members::render);
    let doc = Doc("listTopicGroups", "Lists the groups that read a topic.");
    routes.view("/topics/{name}/groups", doc, readers::gather, readers::render);

    let doc = Doc("previewGroupReset", "Returns the effects of a reset of offsets. Changes nothing.");
    routes.view("/groups/{id}/reset", doc, reset::preview, reset_page::render);
    routes.form("/groups/{id}/reset", reset::confirm);
    let doc = Doc("resetGroupOffsets", "Resets the offsets of a group without members.");
    routes.json(Method::POST, "/groups/{id}/reset", doc, reset::execute);

    routes.page("/groups/{id}/skip", skip::preview);
    routes.form("/groups/{id}/skip", skip::confirm);
    routes.page("/groups/{id}/reserve", reserve::preview);
    routes.form("/groups/{id}/reserve", reserve::confirm);

    let doc = Doc("previewGroupDeletion", "Returns the effects of the deletion of a group. Changes nothing.");
    routes.view("/groups/{id}/delete", doc, delete::preview, delete::render);
    routes.form("/groups/{id}/delete", delete::confirm);
    let doc = Doc("deleteGroup", "Deletes a group without members, with its committed offsets.");
    routes.json(Method::DELETE, "/groups/{id}", doc, delete::execute);
}

/// Returns a client for requests about the group of the address.
fn cluster(cx: &Context) -> Result<client::Cluster> {
    cx.require(Operation::Describe, ResourceType::Group, cx.name())?;
    // No group exists without this topic, and a page must not create it.
    if cx.inspector().image().topics.by_name("__consumer_offsets").is_none() {
        return Err(errors::not_found(cx));
    }
    Ok(cx.cluster())
}
