//! Checks that only `host::os` and the sandbox depend on Linux. A type check for macOS misses the calls that compile
//! there, but have another effect.

use std::fs;

use crate::repository::{root, rust_files};

const OWNERS: [&str; 2] = ["crates/base/host/src/os/", "crates/data/sql/src/confinement"];
const OF_LINUX: &[&str] = &[
    "target_os",
    "os::linux",
    "libc::",
    "\"/proc",
    "\"/sys/",
    "\"/dev/shm",
    "OFlags::DIRECT)",
    "fadvise",
    "fallocate",
    "preadv2",
    "sendfile",
    "pidfd",
    "death_signal",
    "sched_setaffinity",
    "set_tcp_user_timeout",
    // On macOS, these do not flush the drive's cache.
    "OFlags::DSYNC",
    "OFlags::SYNC",
    "OFlags::from_bits",
    "::fsync",
    " fsync(",
    "fdatasync(",
    // It conflicts with `flock` there.
    "fcntl_lock",
    // It slows all threads there.
    "nice(",
    // Small limits fail there.
    "Resource::Data",
    "Resource::As",
];

#[test]
fn the_calls_of_linux_stay_in_the_modules_that_have_a_twin() {
    let mut found = Vec::new();
    for path in rust_files(&root().join("crates")) {
        let name = path.strip_prefix(root()).unwrap().to_str().unwrap();
        if name.contains("/tests") || OWNERS.iter().any(|owner| name.starts_with(owner)) {
            continue;
        }
        let text = fs::read_to_string(&path).unwrap();
        let code = text.split_once("\nmod tests {").map_or(&*text, |(code, _)| code.rsplit_once("\n\n").unwrap().0);
        let lines = code.lines().map(str::trim);
        let calls = lines.filter(|line| !line.starts_with("//") && OF_LINUX.iter().any(|call| line.contains(call)));
        found.extend(calls.map(|line| format!("{name}: {line}")));
    }
    assert!(found.is_empty(), "use host::os instead:\n{}", found.join("\n"));
}
