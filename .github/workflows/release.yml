# Publishes the packages of a version when it is tagged.
name: release
on:
  push:
    tags: ["v*"]
permissions:
  contents: write
jobs:
  packages:
    strategy:
      matrix:
        # The oldest one, so that the program runs with any newer C library.
        runner: [ubuntu-22.04, ubuntu-22.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
      # It runs the release gate with the program from the archive that the next steps publish.
      - run: scripts/release.sh packages
      - if: failure()
        uses: actions/upload-artifact@v4
        with: { name: "release-gate-${{ matrix.runner }}", path: target/release-gate }
      - run: gh release create "$GITHUB_REF_NAME" --generate-notes || true
        env: { GH_TOKEN: "${{ github.token }}" }
      - run: gh release upload "$GITHUB_REF_NAME" packages/*
        env: { GH_TOKEN: "${{ github.token }}" }
