//! Lets the broker call the watchers of the logs on its own thread.

use crate::log_dir::LogDir;

impl LogDir {
    /// Sets a function that is called after each change of high watermarks or outcomes. It must not block, and must
    /// cause another thread to call [`call_watchers`](LogDir::call_watchers).
    /// Without a listener, the writing thread calls the watchers.
    pub fn set_listener(&self, listener: Box<dyn Fn() + Send + Sync>) {
        self.context.announcer.set_listener(listener);
    }

    /// Calls the watchers of all logs whose high watermark has changed since the last call.
    pub fn call_watchers(&self) {
        self.context.announcer.call_watchers();
    }
}
