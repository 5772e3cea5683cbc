name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  test:
    name: ${{ matrix.part }}
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    strategy:
      fail-fast: false
      matrix:
        part: [quick, check, simulation, integration, e2e, browser, sandbox]
    steps:
      - uses: actions/checkout@v4
        with:
          # The upgrade tests build released commits.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-node@v4
        with:
          node-version: 26
          cache: npm
      # Ubuntu 24.04 denies user namespaces to bubblewrap and Chromium by default.
      - run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
      - run: bash .ci/run ${{ matrix.part }}

  macos:
    name: npm test (macOS)
    runs-on: macos-15
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/setup-node@v4
        with:
          node-version: 26
          cache: npm
      - run: npm ci
      - run: npm test

  windows:
    name: CLI (Windows)
    runs-on: windows-2025
    timeout-minutes: 30
    steps:
      # Tests compare files byte for byte.
      - run: git config --global core.autocrlf false
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/setup-node@v4
        with:
          node-version: 26
          cache: npm
      - run: npm ci
      - run: node dist/cli/main.js version
      # The CLI's other tests start a node, or assert on POSIX permissions, links or shells.
      - run: >-
          npx vitest run test/cli/connect.test.ts test/cli/platforms.test.ts test/integration/cli/stdio-bridge.test.ts
          test/cli/saved-keys.test.ts test/cli/session.test.ts test/cli/server-printers.test.ts
