import { execFile } from 'node:child_process'
import { rmSync, symlinkSync } from 'node:fs'
import path from 'node:path'
import { promisify } from 'node:util'
import { expect, it, onTestFinished } from 'vitest'
import { startLocalCluster } from '../../scripts/lib/local-cluster.ts'
import { builtCli } from '../../scripts/lib/node-process.ts'
import { api, hostsOf, serverWhen } from '../e2e/server-api.ts'
import { waitFor } from '../wait.ts'
import { directoryWith, inspector, installed } from './helpers.ts'

it('keeps a server pending without bubblewrap, and places it on the node that gets it', async () => {
  const root = directoryWith({ 'n1/bin/.keep': '', 'n2/bin/.keep': '', 'n3/bin/.keep': '' })
  const cluster = await startLocalCluster({
    nodes: 3,
    dir: root,
    // Each node runs in its own directory, so this is a PATH of its own.
    env: { PATH: '/proc/self/cwd/bin' },
    config: { registry: { allowCommands: true } },
    servers: { everywhere: { ...inspector, sandbox: true } },
  })
  onTestFinished(async () => {
    await cluster.stop()
    rmSync(root, { recursive: true })
  })
  const node = cluster.node('n1')
  const supported = async () =>
    (await api(node, 'GET /status')).body.members.filter(({ sandbox }) => sandbox.supported).map(({ id }) => id)
  await api(node, 'POST /servers', { name: 'once', ...inspector, sandbox: true, placement: { replicas: 1 } })
  const hint = 'n1, n2, n3: cannot run a sandbox: bwrap is not in PATH; install the package bubblewrap'
  for (const name of ['once', 'everywhere']) {
    const server = await serverWhen(node, name, (each) => JSON.stringify(each).includes(hint))
    expect(server).toMatchObject({ status: 'pending', replicas: [] })
  }
  const args = [builtCli, 'server', 'add', 'late', '--sandbox', '--', inspector.command]
  const { stderr } = await promisify(execFile)(process.execPath, args, { env: { QUORATE_URL: node.url } })
  expect(stderr.trim().split('\n').at(-1)).toMatch(
    /server late is registered, but runs nowhere: .*bwrap is not in PATH/,
  )
  expect(await supported()).toEqual([])
  expect(cluster.nodes.flatMap((each) => each.children())).toEqual([])

  symlinkSync(installed('bwrap'), path.join(root, 'n2/bin/bwrap'))
  await waitFor('n2 to report support', async () => (await supported()).join() === 'n2')
  expect(await hostsOf(node, 'once')).toEqual(['n2'])
  expect(await hostsOf(node, 'everywhere')).toEqual(['n2'])
})
