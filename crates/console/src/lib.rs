//! The web console and its JSON API. The broker renders all pages.
