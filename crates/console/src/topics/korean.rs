//! The Korean texts of the pages for topics.

pub(crate) const TEXTS: &[(&str, &str)] = &[];
