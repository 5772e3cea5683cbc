# Builds and checks the npm package and the Linux archives for a tag. A maintainer publishes the files that it keeps.
name: Release

on:
  push:
    tags: ['v*']

permissions:
  contents: read

jobs:
  pack:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - run: npm ci
      - run: npm test
      - run: npm pack
      - uses: actions/upload-artifact@v4
        with:
          name: package
          path: quorate-*.tgz
          if-no-files-found: error

  # An archive holds the Node.js that builds it, so each architecture needs a machine of its own.
  archive:
    name: archive (${{ matrix.arch }})
    needs: pack
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 20
    strategy:
      fail-fast: false
      matrix:
        include:
          - { arch: x64, runner: ubuntu-24.04 }
          - { arch: arm64, runner: ubuntu-24.04-arm }
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - run: npm ci
      - run: npm run archive
      - run: npx vitest run test/package/archive.test.ts
      - uses: actions/upload-artifact@v4
        with:
          name: archive-${{ matrix.arch }}
          path: quorate-*-linux-${{ matrix.arch }}.tar.gz*
          if-no-files-found: error

  check:
    name: check (Node.js ${{ matrix.node }})
    needs: pack
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    strategy:
      fail-fast: false
      matrix:
        node: ['26.15.0', 26]
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/setup-node@v4
        with:
          node-version: ${{ matrix.node }}
      - uses: actions/download-artifact@v4
        with:
          name: package
      - run: npm ci
      - run: bash scripts/check-package.sh quorate-*.tgz "${GITHUB_REF_NAME#v}"

  scan:
    needs: pack
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: package
      - uses: mamba-org/setup-micromamba@v2
        with:
          environment-name: scan
          create-args: -c conda-forge osv-scanner=2
      - run: tar -xzf quorate-*.tgz package/dist/sbom.cdx.json
      # A login shell activates the environment.
      - run: osv-scanner scan source -L package/dist/sbom.cdx.json
        shell: bash -el {0}
