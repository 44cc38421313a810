//! The web console and its JSON API. The broker renders all pages.
//!
//! A page consists of an async handler that gathers a view, and a function that turns the view into HTML. The API
//! returns the same view as JSON. `dispatch` checks each request before a handler sees it.
//! The only door into the broker is [`Inspector`].

mod access;
mod assets;
mod brokers;
mod changes;
mod context;
mod costs;
mod csv;
mod dispatch;
mod erasures;
mod error;
mod first_run;
mod groups;
mod locale;
mod login;
mod names;
mod openapi;
mod operation;
mod overview;
mod page;
mod preferences;
mod prelude;
mod problems;
mod queries;
mod responses;
mod routes;
mod safety;
mod schemas;
mod search;
mod sessions;
pub mod shop;
mod submissions;
mod texts;
mod topics;
mod ui;
mod urls;

use std::sync::{Arc, LazyLock};

use axum::Router;
use axum::extract::Request;
use server::monitoring::inspection::Inspector;

use crate::context::Console;
pub use crate::locale::KOREAN_UNITS;
use crate::routes::Routes;
pub use crate::texts::in_korean;
pub use crate::topics::{CurrentValue, HistoryRow, WatchedValues};

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Returns the console of a broker. It answers all paths. Each request must have the extension
/// [`server::monitoring::inspection::HttpPeer`].
pub fn router(inspector: Inspector) -> Router {
    router_of(inspector, routes)
}

/// Like [`router`], with the page of the [`shop`].
pub fn router_with_shop(inspector: Inspector) -> Router {
    router_of(inspector, routes_with_shop)
}

fn router_of(inspector: Inspector, routes: fn() -> Routes) -> Router {
    queries::Run::remove_abandoned();
    // The routes need time and memory, so the first request builds them.
    let console = Arc::new(LazyLock::new(move || Arc::new(Console::new(inspector, routes()))));
    Router::new().fallback(move |request: Request| dispatch::answer(Arc::clone(&**console), request))
}

fn routes_with_shop() -> Routes {
    let mut routes = routes();
    shop::routes(&mut routes);
    routes
}

fn routes() -> Routes {
    let mut routes = Routes::default();
    let areas = [
        overview::routes,
        first_run::routes,
        topics::routes,
        groups::routes,
        schemas::routes,
        brokers::routes,
        access::routes,
        changes::routes,
        erasures::routes,
        queries::routes,
        costs::routes,
        search::routes,
        preferences::routes,
        login::routes,
        submissions::routes,
        openapi::routes,
    ];

    for add in areas.iter() {
        add(&mut routes);
    }
    routes
}
