//! The integration tests of `yeoul`. They are one program, because Cargo compiles and links each program separately.

mod background_jobs;
mod crate_dependencies;
mod operating_systems;
mod operations;
mod repository;
mod settings;
mod simulated_crates;
mod style;
mod temporary;
