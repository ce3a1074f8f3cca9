name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

env:
  # With this set, the checks run in the checkout instead of a mirror.
  CARGO_TARGET_DIR: ${{ github.workspace }}/target

jobs:
  # Format, scripts, dependency policy and the manual's links. It compiles nothing.
  quick:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - name: Cache the tests' programs
        uses: actions/cache@v5
        with:
          path: ~/.cache/kube-apiserver-tests
          key: programs-${{ hashFiles('tools/install-test-deps', 'tools/go-peers', '.ci/deny', '.ci/lint-scripts', 'integration-tests/**/requirements.txt', 'integration-tests/**/package-lock.json') }}
      - run: .ci/prepare-runner
      - run: .ci/run quick

  ci:
    needs: quick
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
          # The last release's programs must still compile.
          fetch-depth: 0
      - name: Restore the tests' programs
        uses: actions/cache/restore@v5
        with:
          path: ~/.cache/kube-apiserver-tests
          key: programs-${{ hashFiles('tools/install-test-deps', 'tools/go-peers', '.ci/deny', '.ci/lint-scripts', 'integration-tests/**/requirements.txt', 'integration-tests/**/package-lock.json') }}
      - run: .ci/prepare-runner
      # The workspace's own crates are compiled in every run, because a checkout gives their files new times.
      - name: Cache the compiled dependencies
        uses: actions/cache@v5
        with:
          path: |
            ~/.cargo/registry
            target/debug/build
            target/clippy
          key: cargo-${{ hashFiles('Cargo.lock', '**/Cargo.toml', '!target/**', 'rust-toolchain.toml', '.cargo/config.toml') }}
      - run: make ci

  # These two need builds of their own, so they run beside `make ci`.
  fuzzers:
    needs: quick
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - run: rustup toolchain install --no-self-update
      - run: make fuzz-check

  public-api:
    needs: quick
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - run: rustup toolchain install --no-self-update
      - run: make public-api

  # The README's `make test` on macOS and on arm64 Linux. A release, which calls this workflow for its tag, does not wait.
  other-platforms:
    if: github.ref_type != 'tag'
    needs: quick
    continue-on-error: true
    strategy:
      fail-fast: false
      matrix:
        runner: [macos-15, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - run: rustup toolchain install --no-self-update
      - run: make test
