import { expect, it, onTestFinished } from 'vitest'
import { startLocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { builtCli } from '../../../scripts/lib/node-process.ts'
import { releasedBuild, secondRelease, thirdRelease } from '../../../scripts/lib/released-build.ts'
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

it('finds the held calls and the stored answers of 0.3.0, during and after a rolling upgrade', async () => {
  const servers = { echo: fixture('echo') }
  const config = { policies }
  const cluster = await startLocalCluster({ nodes: 3, servers, config, cli: (await releasedBuild(thirdRelease)).cli })
  onTestFinished(() => cluster.stop())
  const [n1, n2, n3] = cluster.nodes
  const heldId = async (node) => (await endsWith(node, 'held', 'approval-pending')).error.details.approval
  const keyed = (node, idempotencyKey, text, isDone) =>
    sendUntil(node, '', route, isDone, { arguments: { text }, idempotencyKey })
  const answered = (node, key) => keyed(node, key, key.repeat(1000), (body) => body.result)
  // Only a node that finds the key's record refuses other arguments.
  const knows = async (node, key) => {
    const { error } = await keyed(node, key, 'other', (body) => body.result ?? body.error?.code === 'bad-request')
    return error !== undefined && JSON.stringify(await answered(node, key)).includes(key.repeat(1000))
  }
  const id = await heldId(n1)
  await answered(n1, 'old')
  await n1.restart(builtCli)
  await answered(n1, 'mixed')
  expect([await heldId(n1), await knows(n1, 'old'), await knows(n2, 'mixed')]).toEqual([id, true, true])

  await n2.restart(builtCli)
  await n3.restart(builtCli)
  await sendUntil(n3, '', `GET /approvals/${id}`, (body) => body.isCallerWaiting === false)
  expect([await heldId(n3), await knows(n3, 'old'), await knows(n3, 'mixed')]).toEqual([id, true, true])
  await send(n2, '', `POST /approvals/${id}/approve`, {})
  await sendUntil(n2, '', `GET /approvals/${id}`, (body) => body.status === 'executed')
}, 300_000)
