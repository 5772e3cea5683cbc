import { existsSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { startLocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { waitFor } from '../../wait.ts'
import { api, call, fixture, hostsOf } from '../server-api.ts'

it('gives each replica a device of its own, also after a restart and beside the orphans of a killed node', async () => {
  const locks = mkdtempSync(path.join(tmpdir(), 'quorate-devices-'))
  const { command, args } = fixture('devices')
  const program = { command, args: [...args, locks] }
  const placement = { resources: { gpu: 1 } }
  const servers = {
    left: { ...program, placement },
    right: { ...program, placement, healthCheck: { method: 'resources' } },
    spare: {
      ...program,
      tools: { where: { resources: { gpu: 2 } } },
      capabilities: ['tools'],
      enforceCapabilities: true,
    },
  }
  const cluster = await startLocalCluster({ nodes: 1, servers, config: { node: { capacity: { gpu: [0, 1, 2, 3] } } } })
  onTestFinished(async () => {
    await cluster.stop()
    rmSync(locks, { recursive: true })
  })
  const [node] = cluster.nodes
  const where = (server: string) =>
    waitFor(
      `an answer of ${server}`,
      async () => (await call(node, `${server}__where`)).body.result?.structuredContent,
      90_000,
    )
  const devices = async () => [(await where('left')).devices, (await where('right')).devices].toSorted((a, b) => a - b)

  const { pid } = await where('right')
  await api(node, 'POST /servers/right/restart', {})
  await waitFor('the restart', async () => (await where('right')).pid !== pid)
  expect(await devices()).toEqual(['0', '1'])
  await hostsOf(node, 'spare')
  expect(await where('spare')).toMatchObject({ devices: '', own: { gpu: ['2', '3'] } })
  const { prompts } = (await api(node, 'GET /prompts')).body
  expect(prompts.map(({ name }) => name).toSorted()).toEqual(['left__hello', 'right__hello'])

  await node.kill('SIGKILL')
  await node.restart()
  expect(await devices()).toEqual(['0', '1'])
  expect(existsSync(path.join(locks, 'clashes'))).toBe(false)
})
