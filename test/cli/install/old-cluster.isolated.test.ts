/** `install` beside a running node of each release. Its data is real, and systemd and the node's file are doubles. */
import { cpSync, mkdirSync, mkdtempSync, readdirSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { afterAll, beforeEach, expect, it, vi } from 'vitest'
import { lastRelease, releases } from '../../../scripts/lib/released-build.ts'
import { archivePaths, installationAt } from '../../../src/cli/commands/install/layout.ts'
import { checkNodeFile } from '../../../src/cli/commands/install/node-access.ts'
import { installForService } from '../../../src/cli/commands/install/service-install.ts'
import { addVersion } from '../../../src/cli/commands/install/versions.ts'
import { servicePlace } from '../../../src/cli/offline/stopped-node.ts'
import { unpackReleasedData } from '../../fixtures/releases/read.ts'

vi.mock('../../../src/cli/commands/install/systemd.ts', async (original) => ({
  ...(await original()),
  reloadUnits: async () => undefined,
  findUnit: async () => ({ state: 'running', pid: '1' }),
  switchableText: () => '',
  switchedUnit: () => '',
}))
vi.mock('../../../src/cli/commands/install/node-access.ts', () => ({
  checkNodeFile: vi.fn<() => Promise<object>>(async () => ({})),
}))
vi.mock('../../../src/cli/commands/install/versions.ts', () => ({
  addVersion: vi.fn<() => Promise<void>>(),
  linkedVersion: () => null,
}))

const root = mkdtempSync(path.join(tmpdir(), 'quorate-install-'))
const dataDir = path.join(root, 'data')
Object.assign(servicePlace, { dataDir })
afterAll(() => rmSync(root, { recursive: true }))

beforeEach(() => {
  rmSync(dataDir, { recursive: true, force: true })
  mkdirSync(dataDir)
  vi.mocked(addVersion).mockReset().mockRejectedValue(new Error('the first change'))
})

const archive = { root: path.join(root, 'archive'), manifest: { version: '99.0.0' } }
cpSync('examples/deploy/systemd/quorate.service', path.join(archive.root, archivePaths.shippedUnit))
const terminal = { interrupted: new AbortController().signal }
const install = () => installForService({ terminal, archive, installation: installationAt(root) }, {})

it.each(releases.slice(0, -1))('refuses a cluster of $version before it changes anything', async (release) => {
  unpackReleasedData(release.commit, dataDir)
  const before = readdirSync(dataDir, { recursive: true })
  await expect(install()).rejects.toThrow(
    new RegExp(`nothing was changed.* at feature level ${release.featureLevel},.*systemctl stop quorate`, 's'),
  )
  expect(readdirSync(dataDir, { recursive: true })).toEqual(before)
  expect(addVersion).not.toHaveBeenCalled()
})

it('goes on in a cluster of the last release', async () => {
  unpackReleasedData(lastRelease.commit, dataDir)
  await expect(install()).rejects.toThrow('the first change')
})

it('reports a bad configuration before it tells anybody to stop the nodes', async () => {
  unpackReleasedData(releases[0].commit, dataDir)
  vi.mocked(checkNodeFile).mockRejectedValueOnce(new Error('the node would not start'))
  await expect(install()).rejects.toThrow('the node would not start')
})
