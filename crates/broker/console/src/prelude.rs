//! The names that each page needs.

pub(crate) use authorizer::{Operation, ResourceType};
pub(crate) use axum::http::{Method, StatusCode};
pub(crate) use axum::response::Response;
pub(crate) use maud::{Html, ToHtml, html};
pub(crate) use schemars::JsonSchema;
pub(crate) use serde::{Deserialize, Serialize};
pub(crate) use text::visible;

pub(crate) use crate::context::Context;
pub(crate) use crate::error::{Error, Result};
pub(crate) use crate::locale::{Locale, Precision, parse_number};
pub(crate) use crate::names::{contains, name};
pub(crate) use crate::openapi::Doc;
pub(crate) use crate::page::{Freshness, Page, Section};
pub(crate) use crate::responses::{attachment, redirect};
pub(crate) use crate::routes::{NoInput, Routes};
pub(crate) use crate::texts::{escaped, plain, t, tn, untranslated};
pub(crate) use crate::ui::{Chart, Column, Command, Order, Paging, Sorting, Tab, Tone};
pub(crate) use crate::urls::Url;
pub(crate) use crate::{problems, ui, urls};
