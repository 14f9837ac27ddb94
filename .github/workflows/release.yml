name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  build:
    strategy:
      matrix:
        # A Linux binary needs at least the glibc that it was built with, so these builds run in an old image.
        include:
          - { runner: ubuntu-24.04, image: "ubuntu:22.04", target: x86_64-unknown-linux-gnu }
          - { runner: ubuntu-24.04, image: "ubuntu:22.04", target: x86_64-unknown-linux-musl }
          - { runner: ubuntu-24.04-arm, image: "ubuntu:22.04", target: aarch64-unknown-linux-gnu }
          - { runner: macos-15, target: aarch64-apple-darwin }
          - { runner: macos-15-intel, target: x86_64-apple-darwin }
    runs-on: ${{ matrix.runner }}
    container: ${{ matrix.image }}
    timeout-minutes: 120
    steps:
      - if: matrix.image
        run: |
          apt-get update
          apt-get install -y --no-install-recommends build-essential ca-certificates curl git musl-tools
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          curl --proto '=https' --fail --silent --show-error https://sh.rustup.rs | sh -s -- -y --default-toolchain none
          echo "$HOME/.cargo/bin" >>"$GITHUB_PATH"
      - uses: actions/checkout@v4
      - run: rustup default 1.100 && rustup target add ${{ matrix.target }}
      - if: runner.os == 'macOS'
        run: brew install gnu-tar
      - run: deploy/release ${{ matrix.target }}
      - uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.target }}
          path: target/release-files/mnemon*

  draft:
    needs: build
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          merge-multiple: true
      - run: sha256sum mnemon* >SHA256SUMS
      - run: gh release create "$GITHUB_REF_NAME" --repo "$GITHUB_REPOSITORY" --draft --verify-tag mnemon* SHA256SUMS
        env:
          GH_TOKEN: ${{ github.token }}
