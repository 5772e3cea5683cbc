/**
 * Plays the scenarios of test/fixtures/releases/older-levels.ts in the simulator of 0.12.0, which is the last release
 * that can be held below feature level 12. It adds the missing ones to their fixture, and overwrites none.
 */
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { gunzipSync, gzipSync } from 'node:zlib'
import { saveDisks } from '../test/cluster-simulation/world/stored-disks.ts'
import { effects, olderLevels, olderLevelsFile, optionsOf } from '../test/fixtures/releases/older-levels.ts'
import { keepBuildsOutsideModules, releasedBuild } from './lib/released-build.ts'
import { Checkout } from './lib/released/checkout.ts'

keepBuildsOutsideModules()
const release = new Checkout((await releasedBuild({ commit: '8114fcc75' })).dir)
const simulator = release.pathOf('test/cluster-simulation')
const folder = mkdtempSync(path.join(tmpdir(), 'quorate-older-levels-'))
const entry = path.join(folder, 'helpers.ts')
const modules = ['world/cluster.ts', 'workflows/with-zones.ts', 'apply/applying.ts']
writeFileSync(entry, modules.map((file) => `export * from '${path.join(simulator, file)}'\n`).join(''))
const { bundleSimulator } = await release.load('scripts/lib/bundle-simulator.ts')
const helpers = await import(await bundleSimulator(path.relative(simulator, entry)))
rmSync(folder, { recursive: true })

const stored = existsSync(olderLevelsFile) ? JSON.parse(gunzipSync(readFileSync(olderLevelsFile)).toString()) : {}
for (const [name, older] of Object.entries(olderLevels)) {
  const { level, zones } = older
  if (name in stored) continue
  effects.length = 0
  const options = optionsOf(name)
  const config = { ...options.config, cluster: { featureLevelMax: level } }
  const play = async (world): Promise<void> => {
    const facts = await older.write(world, helpers)
    stored[name] = { facts, disks: saveDisks(world.cluster ?? world) }
  }
  await (zones ? helpers.withZones({ ...zones, config }, play) : helpers.simulate({ ...options, config }, play))
  console.log(`${name}: ${JSON.stringify(stored[name].facts)}`)
}
writeFileSync(olderLevelsFile, gzipSync(JSON.stringify(stored)))
