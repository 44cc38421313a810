//! The pages and operations for groups.

pub(crate) mod korean;

use crate::prelude::*;

pub(crate) fn routes(_: &mut Routes) {}
