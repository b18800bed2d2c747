# One pull request a month for each ecosystem. Fixes for security advisories don't wait for that.
version: 2
updates:
  - package-ecosystem: cargo
    directories: [/, /workloads/drivers, /workloads/examples/turmoil, /scripts/bench/*]
    schedule: { interval: monthly }
    groups:
      crates: { patterns: ["*"] }
  - package-ecosystem: github-actions
    directories: [/, /.github/actions/splitbrain]
    schedule: { interval: monthly }
    groups:
      actions: { patterns: ["*"] }
