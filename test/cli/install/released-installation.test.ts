/** This build's `install` finds its way in the installation and the units that a release has written. */
import * as fs from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { describe, expect, it, onTestFinished } from 'vitest'
import { releases } from '../../../scripts/lib/released-build.ts'
import {
  archivePaths,
  installationAt,
  installationOf,
  readManifest,
  versionFolder,
} from '../../../src/cli/commands/install/layout.ts'
import { switchedUnit } from '../../../src/cli/commands/install/systemd.ts'
import { linkedVersion, lockName, versionsIn } from '../../../src/cli/commands/install/versions.ts'
import { archiveUnitText, isUneditedUnit } from '../../../src/cli/commands/setup/service-unit.ts'
import { releasedInstallation } from '../../fixtures/releases/read.ts'

const shipped = fs.readFileSync('examples/deploy/systemd/quorate.service', 'utf8')
const next = '/opt/quorate/99.0.0'

describe.each(releases.slice(10))('what "install" of $version has written', ({ commit, version }) => {
  const { files, links, units } = releasedInstallation(commit)

  it('is an installation with one version, a lock and a valid manifest', () => {
    const prefix = fs.realpathSync(fs.mkdtempSync(path.join(tmpdir(), 'quorate-installed-')))
    onTestFinished(() => fs.rmSync(prefix, { recursive: true }))
    for (const name of Object.keys({ ...files, ...links }))
      fs.mkdirSync(path.dirname(path.join(prefix, name)), { recursive: true })
    for (const [name, text] of Object.entries<string>(files)) fs.writeFileSync(path.join(prefix, name), text)
    for (const [name, target] of Object.entries<string>(links))
      fs.symlinkSync(target.replace('PREFIX', prefix), path.join(prefix, name))

    const installation = installationAt(prefix)
    const root = versionFolder(installation, version)
    expect([versionsIn(installation), linkedVersion(installation)]).toEqual([[version], version])
    expect(installationOf(root)).toEqual(installation)
    expect(fs.readdirSync(installation.folder)).toContain(lockName)
    const { launcher, entry, node, shippedUnit } = archivePaths
    expect(Object.keys(readManifest(root).files)).toEqual(expect.arrayContaining([launcher, entry, node, shippedUnit]))
  })

  it("has units that are replaced by this build's, with their PATH", () => {
    expect([units.archive, units.npm].map(isUneditedUnit)).toEqual([true, true])
    expect(switchedUnit(units.archive, shipped, next)).toBe(archiveUnitText(shipped, next))
    expect(switchedUnit(units.npm, shipped, next)).toContain('\nEnvironment="PATH=/opt/node/bin:')
  })

  it('has a unit in which only the program changes, once an admin has edited it', () => {
    const edited = units.archive.replace('RestartSec=5', 'RestartSec=1')
    expect(switchedUnit(edited, shipped, next)).toBe(edited.replaceAll(`/opt/quorate/${version}`, next))
  })
})
