//! Makes foreign text safe to show and to copy.
//!
//! Any client can choose the name of a group. An operator reads it in a log or a terminal, and copies the suggested
//! commands into a shell. So a name must not forge a line, control the terminal, or run a command.
//!
//! | text | function |
//! |---|---|
//! | an argument of a suggested command | [`shell_word`] |
//! | a name | [`printable`] |
//! | a line, with its own limit on the length | [`excerpt`] |
//! | a complete line | [`escaped`] |
//! | several lines | [`visible`] |

mod hidden;
mod shell;

pub use hidden::{escaped, excerpt, is_hidden, printable, visible};
pub use shell::shell_word;
