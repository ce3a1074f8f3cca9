# Turns a tag into a draft release, which a maintainer checks and publishes (RELEASING.md).
name: Release

on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+-[0-9]+"]

permissions:
  contents: read

env:
  DIST_URL: ${{ github.server_url }}/${{ github.repository }}/releases/download/${{ github.ref_name }}

jobs:
  ci:
    uses: ./.github/workflows/ci.yml

  advisories:
    uses: ./.github/workflows/advisories.yml

  packages:
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - run: .ci/prepare-runner
      - run: .ci/release build "$GITHUB_REF_NAME"
      - uses: actions/upload-artifact@v6
        with:
          name: packages
          path: target/dist
          if-no-files-found: error
          retention-days: 7

  dist-check:
    needs: packages
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - run: .ci/prepare-runner
      - uses: actions/download-artifact@v7
        with:
          name: packages
          path: target/dist
      # It installs the packages, which needs root.
      - run: sudo env "PATH=$PATH" "HOME=$HOME" make dist-check

  # Only this job and `attach` may write, and they run no code of the build or its dependencies.
  draft:
    needs: [ci, advisories, dist-check]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
      attestations: write
      id-token: write
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v7
        with:
          name: packages
          path: target/dist
      - uses: actions/attest-build-provenance@v3
        with:
          subject-path: target/dist/*
      - run: .ci/release draft "$GITHUB_REF_NAME"
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}

  # The draft does not wait for these targets.
  cross:
    needs: packages
    strategy:
      fail-fast: false
      matrix:
        target: [aarch64-unknown-linux-gnu, aarch64-apple-darwin]
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - run: .ci/prepare-runner
      - uses: actions/download-artifact@v7
        with:
          name: packages
          path: target/dist
      - run: .ci/release cross "$GITHUB_REF_NAME" ${{ matrix.target }}
      - uses: actions/upload-artifact@v6
        with:
          name: cross-${{ matrix.target }}
          path: target/cross
          if-no-files-found: error
          retention-days: 7

  # Adds the targets that were built, even if another one failed.
  attach:
    needs: [draft, cross]
    if: ${{ !cancelled() && needs.draft.result == 'success' }}
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
      attestations: write
      id-token: write
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v7
        with:
          name: packages
          path: target/dist
      - uses: actions/download-artifact@v7
        with:
          pattern: cross-*
          merge-multiple: true
          path: target/cross
      - run: .ci/release attach "$GITHUB_REF_NAME"
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
      - uses: actions/attest-build-provenance@v3
        with:
          subject-path: target/dist/*
