//! The Korean texts of the frame, the components and the general pages.

pub(crate) const TEXTS: &[(&str, &str)] = &[];
