//! Prints what the plans of [`admin::topics`] delete.

use std::io;

use admin::Count;
use admin::topics::{Loss, Unavailable, delete};
use text::shell_word;

use crate::terminal::table::Form;
use crate::terminal::units::{plural, size};

/// Returns `898 records` or `up to 898 records`.
pub fn amount(count: Count) -> String {
    format!("{count} record{}", plural(count.messages as usize))
}

/// Prints the amount, the groups that have not read it, and all that is unknown.
pub fn print(form: Form, loss: &Loss) -> io::Result<()> {
    if loss.count.messages > 0 {
        let total = if loss.is_total_exact { format!(" of {}", loss.total_messages) } else { String::new() };
        let bytes = loss.bytes.map(|bytes| format!(", about {}", size(bytes))).unwrap_or_default();
        form.remark(format_args!("Would delete {}{total}{bytes}.", amount(loss.count)))?;
    } else if loss.unavailable.is_empty() {
        form.remark("Would delete no records now.")?;
    }

    for unread in &loss.groups {
        form.remark(format_args!("Group {} has not read {} of them.", shell_word(&unread.group), unread.count))?;
    }
    if loss.is_possible() {
        for doubt in &loss.doubts {
            form.remark(format_args!("Further groups can lose records. {doubt}"))?;
        }
    }
    if !loss.unavailable.is_empty() {
        form.remark(format_args!("These figures omit some partitions. {}", Unavailable::sentences(&loss.unavailable)))?;
    }
    Ok(())
}

/// Prints the topic, its records, and the groups that read it.
pub fn print_deletion(form: Form, plan: &delete::Plan) -> io::Result<()> {
    form.remark(format_args!("Would delete topic {}.", plan.topic))?;
    if plan.loss.is_possible() {
        print(form, &plan.loss)?;
    }
    for group in &plan.active_groups {
        form.remark(format_args!("Group {} reads the topic now.", shell_word(group)))?;
    }
    for group in &plan.inactive_groups {
        form.remark(format_args!("Group {} would lose its committed offsets.", shell_word(group)))?;
    }
    Ok(())
}
