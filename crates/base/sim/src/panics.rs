//! Counts panics. A panic ends the release program, but in a test it ends only its thread or task, possibly unnoticed.

use std::cell::Cell;
use std::panic::{set_hook, take_hook};
use std::sync::Once;

thread_local! {
    static COUNT: Cell<u64> = const { Cell::new(0) };
}

/// Returns a counter of the panics on this thread of the operating system. It counts from the first call.
pub(crate) fn count() -> u64 {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let print = take_hook();
        set_hook(Box::new(move |panic| {
            COUNT.set(COUNT.get() + 1);
            print(panic);
        }));
    });
    COUNT.get()
}
