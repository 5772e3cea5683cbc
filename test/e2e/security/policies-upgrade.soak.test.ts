import { expect, it, onTestFinished } from 'vitest'
import { startLocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { builtCli } from '../../../scripts/lib/node-process.ts'
import { releasedBuild, secondRelease } from '../../../scripts/lib/released-build.ts'
import { editConfig, fixture } from '../server-api.ts'
import { send, sendUntil } from './principals.ts'

const policies = [
  { name: 'denied', tools: ['echo__echo'], when: 'has(arguments.denied)', deny: 'Not this' },
  { name: 'held', tools: ['echo__echo'], when: 'has(arguments.held)', approval: {} },
]
const route = 'POST /tools/echo__echo/call'
const endsWith = (node, flag, code) =>
  sendUntil(node, '', route, (body) => body.error?.code === code, { arguments: { [flag]: true }, timeoutMs: 1000 })

it('enforces policies on the upgraded node and warns during a rolling upgrade, and on all nodes afterwards', async () => {
  const servers = { echo: { ...fixture('echo'), placement: { where: { node: 'n3' } } } }
  const cluster = await startLocalCluster({ nodes: 3, servers, cli: (await releasedBuild(secondRelease)).cli })
  onTestFinished(() => cluster.stop())
  const [n1, n2, n3] = cluster.nodes
  editConfig(n1, (config) => (config.policies = policies))
  await n1.restart(builtCli)
  await sendUntil(n1, '', route, (body) => body.result, { arguments: {} })
  await endsWith(n1, 'denied', 'denied')
  await endsWith(n1, 'held', 'upgrade-required')
  expect((await send(n1, '', 'GET /status')).text).toContain('policies bind only upgraded nodes')

  await n2.restart(builtCli)
  await n3.restart(builtCli)
  await endsWith(n3, 'denied', 'denied')
  await endsWith(n2, 'held', 'approval-pending')
  expect((await send(n1, '', 'GET /status')).text).not.toContain('policies bind only')
}, 300_000)
