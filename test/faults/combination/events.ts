/**
 * What happens to the cluster while its callers work. An event gets the world and `step`, which runs an action under
 * calls and then checks the promises. The product may refuse an event; only the promises are checked.
 */
import { execFile } from 'node:child_process'
import { setTimeout as sleep } from 'node:timers/promises'
import { builtCli } from '../../../scripts/lib/node-process.ts'
import { editConfig, joinThrough } from '../../e2e/server-api.ts'
import { policiesOf, staffKeys } from './world.ts'

let versions = 1

/** Sends a change of the server, and waits for the end of its rollout. */
async function change(world, key, route, body) {
  const { rolloutId } = (await world.send(key, route, body)).body
  if (rolloutId) await world.serverWhen(({ rollout }) => rollout.id >= rolloutId && rollout.status !== 'running')
}

const patchAs = (world, key, patch) => world.code.during(() => change(world, key, 'PATCH /servers/boxes', patch))

function update(world, version) {
  const patch = world.url ? { url: `${world.url}/${version}` } : { env: { VERSION: String(version) } }
  return patchAs(world, staffKeys.admin, patch)
}

/** Takes the server's node out of the callers' rotation while `work` runs. */
async function withoutHost(world, work) {
  const { replicas } = await world.admin('GET /servers/boxes')
  const host = replicas.find(({ status }) => status === 'ready' || status === 'sleeping') ?? replicas[0]
  world.away = world.cluster.node(host?.node ?? 'n1')
  await work(world.away)
  world.away = null
}

function quorate(world, ...args) {
  const env = { QUORATE_API_KEY: staffKeys.admin, QUORATE_URL: world.node().url }
  return new Promise((resolve) => execFile(process.execPath, [world.cli, ...args], { env, timeout: 120_000 }, resolve))
}

/** The releases drain without asking. */
const consent = ({ cli }) => (cli === builtCli ? ['--yes'] : [])

async function addNode(world) {
  const { nodes, joiners } = world.cluster
  const node = joiners.find(({ pid }) => pid === 0)
  editConfig(node, (config) => (config.policies = policiesOf(world.policy)))
  await joinThrough(node, nodes, (await world.admin('POST /tokens', {})).token)
  nodes.push(node)
}

export const events = {
  update: (world, step) => step(() => update(world, (versions += 1))),
  'bad-update': (world, step) => step(() => update(world, 'bad')),
  rollback: (world, step) => step(() => change(world, staffKeys.admin, 'POST /servers/boxes/rollback', {})),

  drain: (world, step) =>
    withoutHost(world, async ({ id }) => {
      await step(() => quorate(world, 'node', 'drain', id, ...consent(world)))
      await step(() => quorate(world, 'node', 'drain', id, '--cancel'))
    }),

  kill: (world, step) =>
    withoutHost(world, async (node) => {
      await step(() => node.kill('SIGKILL'))
      await step(() => node.restart())
    }),

  /** Two nodes, so that autopilot promotes them. */
  grow: (world, step) => step(() => addNode(world).then(() => addNode(world))),

  /** The server's node leaves. Three nodes remain, so that a later kill keeps the quorum. */
  async shrink(world, step) {
    const { nodes } = world.cluster
    if (nodes.length === 3) await step(() => addNode(world))
    await withoutHost(world, (node) =>
      step(async () => {
        const isRefused = await quorate(world, 'node', 'leave', node.id, ...consent(world))
        if (isRefused) await quorate(world, 'node', 'drain', node.id, '--cancel')
        else await node.ended().then(() => nodes.splice(nodes.indexOf(node), 1))
      }),
    )
  },

  'stop-all': ({ cluster }, step) =>
    step(async () => {
      await Promise.all(cluster.nodes.map((node) => node.kill('SIGTERM')))
      await Promise.all(cluster.nodes.map((node) => node.restart()))
    }),

  /** Somebody else gets a key with bob's name. */
  revoke: (world, step) =>
    step(async () => {
      await world.admin('DELETE /keys/bob')
      await world.hire('bob')
    }),

  'policy-change': (world, step) =>
    step(async () => {
      world.policy = { none: 'approval', approval: 'deny', deny: 'none' }[world.policy]
      for (const node of world.cluster.nodes) {
        editConfig(node, (config) => (config.policies = policiesOf(world.policy)))
        await world.admin('POST /config/reload', {}, node)
      }
    }),

  /** An operator who is no admin tries to make the server show them its credential. */
  operator: (world, step) =>
    step(() => {
      const patch = world.url ? { url: `${world.url}/operator` } : { args: [...world.args, 'operator'] }
      return patchAs(world, staffKeys.operator, patch)
    }),

  /** No call for twice the time after which a server sleeps. */
  async idle(_, step) {
    await sleep(2000)
    await step(async () => {})
  },
}
