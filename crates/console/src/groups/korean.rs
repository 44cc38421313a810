//! The Korean texts of the pages for groups.

pub(crate) const TEXTS: &[(&str, &str)] = &[];
