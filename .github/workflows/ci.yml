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

jobs:
  ci:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - run: .ci/prepare-runner
      - run: make ci
        env:
          # With this set, the checks run in the checkout instead of a mirror.
          CARGO_TARGET_DIR: ${{ github.workspace }}/target
