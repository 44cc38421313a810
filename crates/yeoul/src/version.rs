//! What the program says about its own build.

/// Only the profiles for development have debug assertions. They are several times slower than `release`.
pub const IS_OPTIMIZED: bool = !cfg!(debug_assertions);

/// The output of `--version`, after the name. The benchmarks refuse a program with this remark.
pub const VERSION: &str =
    if IS_OPTIMIZED { env!("CARGO_PKG_VERSION") } else { concat!(env!("CARGO_PKG_VERSION"), " (not optimized)") };

/// The notice of a broker that is not optimized.
pub const NOT_OPTIMIZED: &str = "This build is not optimized. For real loads and measurements, run `packaging/install`";
