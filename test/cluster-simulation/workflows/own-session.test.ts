import { expect, it } from 'vitest'
import { principalOf } from '../../../src/features/security/access/core/policy.ts'
import { startWorkflows } from './workflow-cluster.ts'

/** Each process remembers the page that it has opened. */
async function startBrowser(roles, server = { isolation: 'session' }) {
  const used = []
  function behavior(process) {
    let page = 'blank'
    async function load() {
      used.push(process)
      await process.sleep(5000)
      return page
    }
    return { tools: { load, open: ({ url }) => (used.push(process), (page = url)), read: () => page } }
  }
  const cluster = await startWorkflows({ roles, behavior, server })
  // A process ends with its credential, so the caller needs that of a real key.
  cluster.as = () => ({ principal: principalOf(cluster.parts().access.policies.current.keys[0]) })
  return { used, cluster }
}

const steps = {
  open: { tool: 'open', arguments: { url: '${{ run.id }}' } },
  nap: { sleepMs: 5000, dependsOn: 'open' },
  read: { tool: 'read', dependsOn: 'nap' },
}
const browsing = { steps, outputs: 'steps.read.text', ownSession: true }

it.each([null, {}])('gives each run a process that ends with it (roles: %j)', async (roles) => {
  const { cluster, used } = await startBrowser(roles)
  expect((await cluster.apply({ steps })).warnings).toEqual([expect.stringContaining('set ownSession: true')])
  for (const id of [await cluster.start(browsing), await cluster.start(browsing)])
    expect((await cluster.reach(id)).outputs).toBe(id)
  await cluster.advance(2000)
  expect(used.map(({ isAlive }) => isAlive)).toEqual([false, false])
  expect(cluster.parts().servers.bindings.processes.countOn('s', 'n1')).toBe(0)
})

it('fails a run whose process has died, instead of going on with a blank one', async () => {
  const { cluster, used } = await startBrowser(null)
  const { id } = await cluster.reach(await cluster.start(browsing), 'waiting')
  used[0].exit(1)
  expect((await cluster.reach(id)).error.message).toContain("lost this session's state")
})

const retry = { maxAttempts: 3 }

it.each([
  ['failed', { tool: 'read', retry }],
  ['failed', { tool: 'read', retry: { ...retry, when: '!error.message.contains("404")' } }],
  ['failed', { model: { prompt: 'Read', tools: ['read'] }, retry }],
  ['succeeded', { tool: 'read', retry: { ...retry, when: 'error.message.contains("lost this session")' } }],
])('ends as %s if the notification of lost state reaches %j', async (status, read) => {
  const { cluster, used } = await startBrowser(null)
  cluster.useModel(({ messages }) => (messages.length === 1 ? { toolCalls: [{ name: 'read' }] } : 'done'))
  const id = await cluster.start({ ownSession: true, steps: { ...steps, read: { ...read, dependsOn: 'nap' } } })
  await cluster.reach(id, 'waiting')
  used[0].exit(1)
  const run = await cluster.reach(id)
  expect([run.status, /lost this session/.test(run.error?.message)]).toEqual([status, status === 'failed'])
})

it('does not resume a child run that has lost its process', async () => {
  const { cluster, used } = await startBrowser(null)
  await cluster.apply({ ...browsing, name: 'child' })
  const id = await cluster.start({ steps: { a: { workflow: 'child', retry } } })
  await cluster.advance(2000)
  used[0].exit(1)
  expect((await cluster.reach(id)).error.message).toContain("lost this session's state")
})

it.each([
  ['failed', { tool: 'open', arguments: { url: 'a' } }],
  ['succeeded', { value: 1 }],
])('ends as %s if the process dies during an idempotent call after %j', async (status, first) => {
  const { cluster, used } = await startBrowser(null)
  const load = { tool: 'load', idempotent: true, dependsOn: 'first' }
  const id = await cluster.start({ ownSession: true, steps: { first, load } })
  await cluster.advance(2000)
  used[0].exit(1)
  expect((await cluster.reach(id)).status).toBe(status)
})

const loadEach = { tool: 'load', forEach: [1, 2], idempotent: true }
const notifying = { isolation: 'principal', lostState: 'notify' }
const retrying = { ...steps, read: { ...steps.read, retry } }

it.each([
  ['succeeded', 'independent items', { isolation: 'principal' }, { loadEach }],
  [
    'failed',
    'items before a reader',
    { isolation: 'principal' },
    { loadEach, z: { tool: 'read', dependsOn: 'loadEach' } },
  ],
  ['failed', 'a server that keeps state', { isolation: 'principal' }, retrying],
  ['succeeded', 'lostState: notify', notifying, retrying],
  ['succeeded', 'lostState: notify in a child', notifying, { a: { workflow: 'child', retry } }],
])('ends as %s after a crash without ownSession: %s', async (status, _, server, given) => {
  const { cluster, used } = await startBrowser(null, server)
  await cluster.apply({ name: 'child', steps })
  const id = await cluster.start({ steps: given })
  await cluster.advance(2000)
  used[0].exit(1)
  const run = await cluster.reach(id)
  expect([run.status, /set retry.when/.test(run.error?.message)]).toEqual([status, status === 'failed'])
})

const failingRead = { ...browsing, steps: { ...steps, read: { ...steps.read, failWhen: 'text != "blank"' } } }
const blankWarning = (task) => [expect.stringContaining(`new process of server s, without the state that ${task} left`)]

it.each([
  [blankWarning('open'), failingRead],
  [[], { ...failingRead, ownSession: false }],
  [[], { ...browsing, steps: { ...steps, z: { value: '${{ fail("no") }}', dependsOn: 'read' } } }],
  [[], { ...browsing, steps: { ...failingRead.steps, open: { ...steps.open, compensate: { tool: 'read' } } } }],
])('warns only of a retry that would continue on a blank process (%#)', async (warnings, definition) => {
  const { cluster } = await startBrowser(null)
  const { id } = await cluster.run(definition)
  expect((await cluster.call('run.retry', { id, dryRun: true })).warnings).toEqual(warnings)
})

it('does not resume a failed child run, whose process has ended with it', async () => {
  const { cluster } = await startBrowser(null)
  await cluster.apply({ ...failingRead, name: 'child' })
  const { id, error } = await cluster.run({ steps: { a: { workflow: 'child', retry: { delayMs: 5000 } } } })
  expect(error?.message).toContain("lost this session's state")
  expect((await cluster.call('run.retry', { id, dryRun: true })).warnings).toEqual(blankWarning('a/open'))
})
