# Builds the packages of a tag vX.Y.Z, installs them on Debian 12 and 13, and attaches them to the tag's release.
name: Release

on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+"]

permissions: {}

concurrency: release-${{ github.ref }}

jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    permissions:
      contents: read
    container:
      image: node:26-bookworm
      # The runner's conda installs GCC 16, which Debian 12 lacks.
      options: --init --volume /usr/share/miniconda:/usr/share/miniconda
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with:
          persist-credentials: false
      - uses: actions/setup-go@924ae3a1cded613372ab5595356fb5720e22ba16 # v6.5.0
        with:
          go-version: stable
          cache: false
      # git refuses another user's repository.
      - run: chown -R root:root . "$HOME"
      - run: .github/build-tag "$GITHUB_REF_NAME" /usr/share/miniconda/bin/conda
      - uses: actions/upload-artifact@cf430e030ddbb5b0abf93d22962f4752f3646cd9 # v7.0.2
        with:
          name: release
          path: dist/release/
          if-no-files-found: error

  install:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    strategy:
      matrix:
        debian: [12, 13]
    container: debian:${{ matrix.debian }}
    steps:
      - &download
        uses: actions/download-artifact@9000827ccba6bdab643e8b6fd33ac0654aef8333 # v8.0.2
        with:
          name: release
      - run: apt-get update && apt-get install --yes --no-install-recommends ./*.deb
      - run: thsm --version | grep -F "${GITHUB_REF_NAME#v}-g"

  # Only this job can write, and it runs no code of the project or its dependencies.
  attach:
    needs: install
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - *download
      - run: sha256sum --check --strict SHA256SUMS
      # A release that was made in the browser exists already. Its files are never replaced.
      - run: |
          if gh release view "$TAG" >/dev/null 2>&1; then
            gh release upload "$TAG" ./*
          else
            gh release create "$TAG" ./* --verify-tag --title "Threshold HSM ${TAG#v}" \
              --notes "Before you upgrade, read the [changelog]($GITHUB_SERVER_URL/$GH_REPO/blob/$TAG/CHANGELOG.md)."
          fi
        env:
          TAG: ${{ github.ref_name }}
          GH_REPO: ${{ github.repository }}
          GH_TOKEN: ${{ github.token }}
