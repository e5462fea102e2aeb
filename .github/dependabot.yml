version: 2
updates:
  - package-ecosystem: cargo
    directory: /
    schedule: {interval: weekly}
    groups:
      # fjall and openraft get pull requests of their own: an upgrade needs the fault tests and the benchmarks (docs/internals/adr/0001).
      compatible: {update-types: [minor, patch], exclude-patterns: [fjall, openraft]}
  - package-ecosystem: github-actions
    directory: /
    schedule: {interval: monthly}
