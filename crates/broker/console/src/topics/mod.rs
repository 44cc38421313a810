//! The list of topics, and the pages, changes and JSON of a topic.

mod create;
mod delete;
mod delete_messages;
mod erase;
mod grow;
mod header;
mod kept;
mod leaders;
mod list;
mod loss;
mod messages;
mod partitions;
mod produce;
mod put;
mod setting;
mod settings;
mod source;
mod table;
mod view;

pub(crate) use create::{create_with_defaults, until_published};
pub(crate) use header::{Header, TopicTab, header, is_compacted, page, still_page};
pub(crate) use leaders::{check, send};
pub use messages::{CurrentValue, HistoryRow, WatchedValues};
pub(crate) use messages::{
    MESSAGE_BYTES_MAX, Reach, Searchers, indented_within, is_internal, message_card, read_lines,
};
pub(crate) use produce::produce_text;
pub(crate) use table::Gaps;

use crate::prelude::*;

pub(crate) fn routes(routes: &mut Routes) {
    list::routes(routes);
    create::routes(routes);
    header::routes(routes);
    messages::routes(routes);
    produce::routes(routes);
    put::routes(routes);
    partitions::routes(routes);
    grow::routes(routes);
    settings::routes(routes);
    table::routes(routes);
    setting::routes(routes);
    delete_messages::routes(routes);
    erase::routes(routes);
    delete::routes(routes);
}
