/** A server has recorded the path of its home below feature level 14, where that is the node's own path. */
import { readFileSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { expect, it } from 'vitest'
import { levelOf } from '../../src/model/cluster/feature-level.ts'
import { apiKeysOf, sendUntil } from '../e2e/security/principals.ts'
import { cluster, running, usePackageCluster } from '../e2e/servers/package-bed.ts'
import { admin, killNodeOf, run, succeeds, volumeOf } from '../e2e/servers/user-volume-bed.ts'
import { directoryWith } from './helpers.ts'

const held = { featureLevelMax: levelOf.volumePaths - 1 }
const auth = { apiKeys: apiKeysOf({ admin: 'admin', ada: 'client', bob: 'client' }) }
usePackageCluster(() => ({ config: { registry: { allowCommands: 'sandboxed' }, auth, cluster: held } }))

const upload = directoryWith({
  'main.mjs': readFileSync(new URL('../fixtures/volume-server.mjs', import.meta.url), 'utf8'),
})

it('a volume from an earlier feature level keeps its path', async () => {
  // Changes no path, and refuses volume.tmp, while an older node may be a member.
  await succeeds('server', 'add', 'notes', '--upload', upload, '--set', 'rollout.healthyMs=0', '--', 'node', 'main.mjs')
  const recorded = await run('ada', `fs.writeFileSync(dir + '/note', 'kept'); return process.env.HOME`)
  expect(recorded).toContain(cluster.node((await volumeOf('ada')).node).dataDir)
  expect(await run('ada', 'return process.env.TMPDIR')).toBe('/tmp')
  expect((await admin('server', 'update', 'notes', '--yes', '--set', 'volume.tmp=false')).stderr).toContain('level 14')

  // Keeps that path on every node once the level has risen, and gives a new volume /volume.
  for (const node of cluster.nodes) {
    const file = path.join(node.dataDir, '../cluster.yaml')
    const config = JSON.parse(readFileSync(file, 'utf8'))
    delete config.cluster.featureLevelMax
    writeFileSync(file, JSON.stringify(config))
  }
  await Promise.all(cluster.nodes.map((node) => node.restart()))
  await sendUntil(running(), 'admin', 'GET /upgrade', ({ featureLevel }) => featureLevel >= levelOf.volumePaths)
  await succeeds('server', 'restart', 'notes')
  // Her next process may start anywhere, and decides the path.
  const next = await run('ada', 'return process.env.HOME')
  expect(next).toContain(cluster.node((await volumeOf('ada')).node).dataDir)
  await killNodeOf('ada')
  const found = `return [process.env.HOME, ...['${next}', '/volume'].map((at) => fs.readFileSync(at + '/note', 'utf8'))]`
  expect(await run('ada', found)).toEqual([next, 'kept', 'kept'])
  expect(await run('bob', 'return process.env.HOME')).toBe('/volume')
})
