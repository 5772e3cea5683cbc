/**
 * A month of a ten-minute poller, a nightly job and a webhook that nobody attends to. The same troubles return every
 * three days. The node runs for a few seconds around each tick of the poller, and is suspended in between.
 */
import { expect, it } from 'vitest'
import { suspend } from '../world/cluster.ts'
import { startWorkflows } from './workflow-cluster.ts'

const tickMs = 600_000
const day = 144
const cycle = 3 * day
/** 33 days cross the default `keepMs` with its margin. */
const cycles = Number(process.env['MONTH_CYCLES'] ?? 11)
const secret = 'a-secret-of-this-test'

const poller = {
  name: 'poller',
  schedule: { cron: '*/10 * * * *', overlap: 'skip' },
  steps: {
    list: { tool: 'check', timeoutMs: 3_600_000 },
    post: {
      forEach: 'steps.list.output.ids',
      once: 'item',
      tool: 'publish',
      arguments: { id: '${{ item }}' },
      continueOnError: true,
    },
  },
}
const nightly = { name: 'nightly', schedule: '0 2 * * *', steps: { save: { tool: 'archive' } } }
const hook = {
  name: 'hook',
  webhook: { verify: 'token', when: '!has(body.ignore)', inputs: { id: '${{ body.id }}' } },
  steps: { tell: { tool: 'notify', arguments: { id: '${{ inputs.id }}' } } },
}

/** In ticks of a cycle: the first of each trouble, and the first after it. */
const errors = { check: [20, 26], publish: [60, 63], notify: [66, 73], archive: [day + 12, day + 13] }
const serverDown = [2 * day + 37, 2 * day + 41]
const badDeliveriesAt = day + 80
const restartAt = 2 * day + 100

/**
 * The ticks at which each alert must fire and resolve. A delay that ends while the node is suspended shows a tick later.
 * Deliveries come at every sixth tick.
 */
const alerts = [
  ['run_failed poller', ...errors.check],
  ['items_failed poller', ...errors.publish],
  ['run_failed hook', 66, 78],
  ['webhook_run_failed hook', 67, 72 + day],
  ['run_failed nightly', day + 12, 2 * day + 12],
  ['delivery_lost hook', badDeliveriesAt + 1, badDeliveriesAt + day + 1],
  ['server_down s', serverDown[0] + 1, serverDown[1]],
  ['schedule_skipped poller', serverDown[0] + 3, serverDown[1]],
]

it('reports every failure of a month and nothing else, in bounded memory', { timeout: 900_000 }, async () => {
  const retainedRunsMax = 300
  const config = { workflows: { retainedRunsMax }, alerts: { intervalMs: 500, resolveAfterMs: 0 } }
  const workflows = await startWorkflows({ config })
  const { cluster, tables } = workflows
  const startAt = Math.ceil((workflows.now + tickMs) / (day * tickMs)) * day * tickMs
  const suspendUntil = (time) => workflows.play(() => suspend(cluster, time - workflows.now))
  const deliver = (body, token = secret) => workflows.play(() => cluster.send(token, 'POST /hooks/hook', body))
  let tick = 0
  const posted: string[] = []
  workflows.serve = ({ tool, args }) => {
    const [from, to] = errors[tool]
    if (tick % cycle >= from && tick % cycle < to) return { content: [], isError: true }
    if (tool === 'publish') posted.push(args.id)
    // The feed has its ten newest items, and one that stays.
    const newest = Array.from({ length: Math.min(10, tick + 1) }, (_, age) => `item-${tick - age}`)
    return { structuredContent: { ids: ['pinned', ...newest] } }
  }
  await workflows.skip(startAt - workflows.now - 60_000)
  for (const definition of [poller, nightly, hook]) await workflows.apply(definition)
  await workflows.call('workflow.webhook-secret', { name: 'hook', secret })

  const notices = []
  const sizes = []
  for (; tick < cycles * cycle; tick++) {
    const at = tick % cycle
    await suspendUntil(startAt + tick * tickMs)
    await workflows.advance(200)
    if (at % 6 === 0) await deliver({ id: tick })
    if (at === badDeliveriesAt) {
      await workflows.advance(5000)
      for (const body of [{}, {}, {}, { ignore: true }]) await deliver(body)
      await workflows.advance(2000)
    }
    if (at === restartAt) await deliver({}, 'another-secret')
    await workflows.advance(1000)
    if (at === restartAt) workflows.restart('n1')
    if (at === serverDown[0] - 1) await workflows.serveOn([])
    if (at === serverDown[1] || at === restartAt) {
      await workflows.serveOn(['n1'])
      await workflows.advance(30_000)
    }
    for (const { event, fields } of cluster.lines.splice(0))
      if (event.startsWith('alert-')) notices.push(`${tick} ${fields.rule} ${fields.subject} ${event}`)
    workflows.effects.length = 0
    const { onceKeys: _, ...others } = tables
    if (at === cycle - 1) sizes.push(JSON.stringify(Object.values(others).map((table) => table.entries())).length)
  }

  const expected = Array.from({ length: cycles }, (_, index) => index * cycle).flatMap((base) =>
    alerts.flatMap(([alert, from, to]) => [
      `${base + from} ${alert} alert-firing`,
      `${base + to} ${alert} alert-resolved`,
    ]),
  )
  expect(notices.toSorted()).toEqual(expected.toSorted())
  expect(posted.toSorted()).toEqual(['pinned', ...Array.from({ length: tick }, (_, id) => `item-${id}`)].toSorted())

  const counts = {}
  for (const { record } of (await workflows.call('workflow.list', {})).workflows)
    for (const { kind, count } of record.undone) counts[kind] = (counts[kind] ?? 0) + count
  expect(counts).toEqual({ items: 3 * cycles, overlap: 4 * cycles, delivery: 3 * cycles, 'webhook-run': 2 * cycles })
  expect((await workflows.call('run.list', { workflow: 'nightly' })).runs).toHaveLength(Math.min(7, 3 * cycles))
  expect(tables.onceKeys.size).toBeLessThan(31 * day + 10)
  expect(tables.finished.size).toBeLessThanOrEqual(retainedRunsMax + 1)
  expect(Math.max(...sizes)).toBeLessThan(1.05 * Math.max(...sizes.slice(0, 3)))
  expect(JSON.stringify(tables.records.values()).length).toBeLessThan(5000)
})
