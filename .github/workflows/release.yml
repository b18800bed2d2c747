# Publishes the archives, the Debian packages and the container image of a version when it is tagged.
name: release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
jobs:
  packages:
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    # The program then needs no newer C library than Debian 12's. The test of the archive uses namespaces.
    container:
      image: rust:1-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v4
      # The checkout belongs to another user, so Git would not tell the build its commit.
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      # This also tests the archive: it runs the release suite, and installs and tests Redis.
      - run: scripts/release.sh packages
      - uses: actions/upload-artifact@v4
        with: { name: "packages-${{ matrix.runner }}", path: packages/ }
      - if: failure()
        uses: actions/upload-artifact@v4
        with: { name: "failed-runs-${{ matrix.runner }}", path: packages/failed-runs/ }

  images:
    needs: packages
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 20
    permissions:
      contents: read
      packages: write
    steps:
      - uses: actions/checkout@v4
      - uses: actions/download-artifact@v4
        with: { name: "packages-${{ matrix.runner }}", path: packages }
      - uses: azure/setup-kubectl@v4
      - run: scripts/image.sh packages/*.tar.gz --tag splitbrain
      - run: docker run --rm splitbrain run
      - uses: docker/login-action@v3
        with: { registry: ghcr.io, username: "${{ github.actor }}", password: "${{ github.token }}" }
      - run: |
          image=ghcr.io/${GITHUB_REPOSITORY,,}:$GITHUB_REF_NAME-$(uname -m)
          docker tag splitbrain "$image"
          docker push "$image"

  publish:
    needs: images
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
      packages: write
    steps:
      - uses: actions/checkout@v4
      - uses: actions/download-artifact@v4
        with: { pattern: packages-*, path: packages, merge-multiple: true }
      - uses: docker/login-action@v3
        with: { registry: ghcr.io, username: "${{ github.actor }}", password: "${{ github.token }}" }
      - run: |
          name=ghcr.io/${GITHUB_REPOSITORY,,}
          image=$name:$GITHUB_REF_NAME
          docker buildx imagetools create --tag "$image" --tag "$name:latest" "$image-x86_64" "$image-aarch64"
      - run: gh release create "$GITHUB_REF_NAME" --notes-file CHANGELOG.md packages/*
        env: { GH_TOKEN: "${{ github.token }}" }
