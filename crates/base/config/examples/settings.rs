//! Prints `docs/reference/settings.md`.

fn main() {
    print!("{}", config::reference_page());
}
