//! The components that all pages consist of.

mod commands;
mod drawings;
mod forms;
mod json;
mod tables;
mod traffic;

use maud::{Html, ToHtml, html};

pub(crate) use commands::{Command, code, terminal};
pub(crate) use drawings::{Chart, Curve, bar, chart, curves, line};
pub(crate) use forms::{TOKEN_FIELD, TYPED_FIELD, change, error_text, form_error, input, obstacle, post_form, select};
pub(crate) use json::{Colored, string_bytes};
pub(crate) use tables::{Column, Order, Paging, Sorting, pages, row_id, table};
pub(crate) use traffic::{traffic, with_gaps};

use crate::names::name;
use crate::texts::plain;
use crate::urls::{self, Url};

/// The emphasis of a text.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Tone {
    /// Grey: nothing happens here.
    Quiet,
    #[default]
    Plain,
    /// Amber: act within 14 days.
    Warning,
    /// Red: act today.
    Critical,
}

impl Tone {
    /// Returns the class in the stylesheet.
    pub(crate) fn class(self) -> Option<&'static str> {
        match self {
            Tone::Quiet => Some("quiet"),
            Tone::Plain => None,
            Tone::Warning => Some("warning"),
            Tone::Critical => Some("critical"),
        }
    }

    /// Returns other classes together with the class of this tone.
    pub(crate) fn and(self, classes: &str) -> String {
        self.class().map_or_else(|| classes.to_owned(), |class| format!("{classes} {class}"))
    }
}

/// Returns an item for `<dl class="figures">`.
pub(crate) fn figure(label: impl ToHtml, value: impl ToHtml, more: Option<Html>, drawing: Option<Html>) -> Html {
    html! {
        div {
            dt { (label) }
            dd { b { (value) } }
            @if let Some(more) = more { dd.more { (more) } }
            @if let Some(drawing) = drawing { dd { (drawing) } }
        }
    }
}

/// A link to one of several views.
pub(crate) struct Tab {
    pub(crate) label: Html,
    pub(crate) url: Url,
    pub(crate) count: Option<String>,
    pub(crate) is_current: bool,
}

/// Returns a row of tabs. Screen readers announce the label.
pub(crate) fn tabs(label: impl ToHtml, tabs: impl IntoIterator<Item = Tab>) -> Html {
    html! {
        nav.tabs aria-label=(plain(&label.to_html())) {
            @for tab in tabs {
                a href=(tab.url) aria-current=[tab.is_current.then_some("page")] {
                    (tab.label)
                    @if let Some(count) = tab.count { " " small { (count) } }
                }
                " "
            }
        }
    }
}

pub(crate) fn topic_link(topic: &str) -> Html {
    html! { a href=(urls::topic(topic)) { (name(topic)) } }
}

pub(crate) fn group_link(id: &str) -> Html {
    html! { a href=(urls::group(id)) { (name(id)) } }
}
