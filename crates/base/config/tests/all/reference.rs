//! Checks that `docs/reference/settings.md` is up to date.

#[test]
fn the_reference_page_equals_the_generated_page() {
    let page = include_str!("../../../../../docs/reference/settings.md");
    let made = config::reference_page();
    let stale = page.lines().zip(made.lines()).find(|(page, made)| page != made);
    assert_eq!(stale, None, "regenerate it: cargo run -p yeoul-config --example settings > docs/reference/settings.md");
    assert_eq!(page.lines().count(), made.lines().count());
}
