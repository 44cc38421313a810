# The clients of the tests are absent on purpose: docs/reference/reports/clients.md names their versions, so a person updates both.
version: 2
updates:
  - package-ecosystem: cargo
    directory: /
    schedule:
      interval: weekly
    groups:
      compatible:
        update-types: [minor, patch]
    ignore:
      - dependency-name: idna_adapter # Cargo.toml says why
  - package-ecosystem: github-actions
    directories: [/, "/.github/actions/*"]
    schedule:
      interval: monthly
    groups:
      actions:
        patterns: ["*"]
  - package-ecosystem: npm
    directory: /packaging/book
    schedule:
      interval: monthly
