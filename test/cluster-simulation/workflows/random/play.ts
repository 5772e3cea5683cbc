/** Plays one seed: overlapping runs under bad habits, commands and faults, and then one run with everything healthy. */
import { stringify } from 'yaml'
import { injectLosses } from '../../world/cluster.ts'
import { startWorkflows } from '../workflow-cluster.ts'
import { violationsIn } from './checks.ts'
import { Choices } from './choices.ts'
import { Definitions, inputsFor } from './definitions.ts'
import { commands, Operator } from './operator.ts'
import { Servers } from './servers.ts'
import { principalOf } from '../../../../src/features/security/access/core/policy.ts'

export const faults = ['kill', 'restart', 'cut', 'freeze', 'losses']

export const refusals = { 'refused marker': 'because its arguments would contain', 'refused key': 'equals one from' }

/** A proposal that `injectLosses` delays has arrived by then. */
const calmAfterMs = 9000

/** `reached` counts the kinds of events. */
export async function play(seed: number, reached: Map<string, number>) {
  const world = await worldOf(seed, reached)
  const { cluster, definitions, servers, events, policies, note } = world
  const operator = new Operator(world)
  for (const definition of Object.values(definitions.workflows))
    for (const warning of (await cluster.apply(definition)).warnings) operator.warnings.add(warning)
  const workflows = stringify({ policies, ...definitions.workflows }, { aliasDuplicateObjects: false, lineWidth: 0 })

  const violations = await cluster
    .play(() => disturb(world, operator).then(() => recover(world, operator)))
    .catch((error) => Promise.reject(new Error([error.message, workflows, ...events].join('\n'), { cause: error })))
  const failedKeys = await cluster.play(() => operator.failedKeys())
  for (const { id, status, error } of operator.runs.values())
    note(`run ${status}`, `${id} ${JSON.stringify(error) ?? ''}`)
  for (const [kind, phrase] of Object.entries(refusals))
    if (operator.seen.some(({ error }) => error?.message.includes(phrase))) note(kind)
  for (const { path, run } of failedKeys) note('failed key', `${path} of ${run}`)
  const { ids, consents, retries, settled, warnings, runs, seen } = operator
  const observed = { ids, consents, retries, settled, warnings, runs, seen, failedKeys }
  violations.push(...violationsIn({ ...observed, definitions, ledger: servers.ledger, hadFaults: world.calmAt > 0 }))
  if (new Set(await cluster.digests()).size > 1) violations.push('the nodes have different states')

  const names = [...runs.keys()].toSorted((a, b) => (a < b ? -1 : 1))
  const shorten = (text: string): string => names.reduce((all, id, index) => all.replaceAll(id, `run${index}`), text)
  return { violations, story: () => shorten([...violations, workflows, ...warnings, ...events].join('\n')) }
}

async function worldOf(seed: number, reached: Map<string, number>) {
  const choices = new Choices(seed)
  const definitions = new Definitions(choices)
  const events = []
  function note(kind: string, detail = ''): void {
    reached.set(kind, (reached.get(kind) ?? 0) + 1)
    events.push(`${servers.time.elapsed} ${kind}: ${detail}`)
  }
  const servers = new Servers(choices, definitions, note)
  const policies = servers.policies()
  const common = { timeoutMs: 3000, circuitBreaker: { enabled: choices.has('breaker', 25) } }
  const mcpServers = {
    s: { command: 'tools', ...common, ...(choices.has('sessions', 10) && { isolation: 'session' }) },
    api: { url: 'http://api.test', api: {}, ...common },
  }
  const cluster = await startWorkflows({
    seed,
    nodes: choices.has('three nodes', 20) ? 3 : 1,
    roles: { ana: 'operator' },
    config: {
      policies,
      mcpServers,
      mcp: { naming: 'never', builtinTools: choices.has('call_tool') ? 'all' : 'off' },
      node: { capacity: { gpu: 16 } },
    },
    behavior: servers.mcp,
  })
  const { time, network } = cluster.cluster
  servers.time = time
  network.services['api.test'] = servers.api
  await cluster.play(() => definitions.zones.register(cluster.cluster))
  cluster.useModel(servers.model)
  const { keys } = cluster.parts().access.policies.current
  const principals = Object.fromEntries(keys.map((key) => [key.name, principalOf(key)]))
  const losses = injectLosses(cluster.cluster)
  const isCalm = (): boolean => time.elapsed >= world.calmAt
  const world = {
    choices,
    definitions,
    servers,
    policies,
    principals,
    cluster,
    time,
    losses,
    events,
    note,
    isCalm,
    calmAt: 0,
  }
  return world
}

async function disturb(world, operator: Operator): Promise<void> {
  const { choices, servers, cluster, time, note } = world
  const { has, pick, chance } = choices
  const usual = ['workflow.run', 'run.retry', 'run.retry', 'run.resolve', 'approval.approve']
  const chosen = Object.keys(commands).filter((name) => has(name, 50))
  await commands['workflow.webhook-secret'](operator)
  await commands['workflow.run'](operator)
  for (let round = 0; round < 22; round++) {
    await time.sleep(choices.below(pick([30, 400, 2500])))
    if (has('outages', 40) && chance(20)) {
      servers.outage = servers.outage === null ? pick(['429', '502', 'down']) : null
      note('outage', servers.outage ?? 'over')
    }
    if (world.calmAt === Infinity && chance(35)) heal(world)
    else if (has('faults', cluster.nodes.length > 1 ? 90 : 15) && chance(10)) injectFault(world)
    // Many runs are short, so a command at a random time would seldom find one at work.
    if (chance(15)) {
      await commands['workflow.run'](operator)
      await time.sleep(choices.below(400))
      await commands[pick(['run.pause', 'run.cancel', 'run.terminate'].filter((name) => has(name))) ?? 'run.resolve'](
        operator,
      )
    }
    await commands[pick(chance(45) ? usual : [...chosen, 'workflow.run'])](operator)
  }
}

function injectFault(world): void {
  const { cluster, choices, losses, note } = world
  const fault = choices.pick(faults)
  const { id } = choices.pick(cluster.nodes)
  note(fault, id)
  world.calmAt = Infinity
  if (fault === 'losses') losses.percent = 5
  else cluster[fault](id)
}

function heal(world): void {
  const { cluster, losses, time, note } = world
  note('heal')
  losses.percent = 0
  world.calmAt = time.elapsed + calmAfterMs
  for (const node of cluster.nodes) {
    cluster.connect(node.id)
    cluster.thaw(node.id)
    void node.start()
  }
}

/** Returns what has kept the runs from ending well. */
async function recover(world, operator: Operator): Promise<string[]> {
  const { servers, definitions, time, note } = world
  if (world.calmAt === Infinity) heal(world)
  Object.assign(servers, { isHealthy: true, outage: null })
  note('healthy')
  await time.sleep(Math.max(0, world.calmAt - time.elapsed))
  // Otherwise a run must succeed although its values are masked.
  if (definitions.zones.collide || definitions.writesZone) await operator.unmask({ all: true })
  const definition = JSON.stringify({ ...definitions.workflows.main, schedule: undefined, timeoutMs: undefined })
  await operator.ask('workflow.apply', { name: 'main', definition })
  const stuck = await operator.finishRuns()
  if (stuck.length > 0) return stuck.map(({ id, status }) => `stuck: ${id} is still ${status}`)

  // A breaker may still be open, and a server may have to report that it has lost its state.
  let last
  for (let polls = 0; polls < 4; polls++) {
    const { id } = await operator.ask('workflow.run', { name: 'main', inputs: inputsFor(operator.ids) })
    await operator.finishRuns()
    ;[last] = await operator.list((run) => run.id === id)
    if (last.status === 'succeeded' && !last.toleratedFailures) return []
    await time.sleep(30_000)
  }
  return [`no recovery: ${last.id} is ${last.status} on healthy servers`]
}
