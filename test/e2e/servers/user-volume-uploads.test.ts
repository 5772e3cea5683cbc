/** Turning on user volumes for an uploaded server whose script lies below `node_modules`, on real nodes. */
import { readFileSync } from 'node:fs'
import path from 'node:path'
import { expect, it } from 'vitest'
import { directoryWith } from '../../features/servers/packages/archives.ts'
import { cluster, hasSandbox } from './package-bed.ts'
import { run, shown, succeeds, useTeamCluster } from './user-volume-bed.ts'

useTeamCluster(true)

const fixture = readFileSync(path.resolve(import.meta.dirname, '../../fixtures/volume-server.mjs'), 'utf8')
const script = 'node_modules/notes/index.mjs'

it("gives an idle user's files to a new volume that is first used on another node", async () => {
  const upload = directoryWith({ [script]: `globalThis.here = new URL('.', import.meta.url).pathname\n${fixture}` })
  const flags = [
    '--stateful',
    '--set',
    'volume=false',
    '--upload',
    upload,
    '--set',
    'rollout.healthyMs=0',
    ...(hasSandbox ? ['--sandbox'] : []),
  ]
  await succeeds('server', 'add', 'notes', ...flags, '--', 'node', script)
  const here = await run('ada', `fs.writeFileSync(here + 'notes.db', 'mine'); return here`)
  const host = cluster.nodes.find(({ dataDir }) => here.startsWith(`${dataDir}/`))
  // This ends her process.
  for (const command of ['disable', 'enable']) await succeeds('server', command, 'notes')
  await succeeds('server', 'update', 'notes', '--user-volumes', '--yes')
  await succeeds('node', 'drain', host.id, '--yes')
  expect(await run('ada', `return fs.readFileSync(here + 'notes.db', 'utf8')`, 'read')).toBe('mine')
  expect((await shown()).warnings.join('\n')).not.toContain('not in their volume')
})
