import { expect, it } from 'vitest'
import { isolate, leaderOf, onCommand, suspend, workflowState } from '../world/cluster.ts'
import { note, signedByGitHub, withTeam } from './team.ts'

const secret = 'a-secret-of-this-test'
const hourMs = 3_600_000
const steps = { a: note('${{ inputs.n == 0 ? inputs.absent : "ok" }}') }
const webhook = { verify: 'token', when: '!has(body.ignore)', inputs: { n: '${{ body.n }}' } }

async function define({ must }, definition) {
  await must('ana', 'PUT /workflows/w', definition)
  await must('ana', 'POST /workflows/w/webhook-secret', { secret })
}
const deliver = (cluster, body) => cluster.send(secret, 'POST /hooks/w', body)
const recordOf = async (cluster) => (await cluster.admin('GET /workflows/w')).record

/** What one node has announced of a rule, once that rule has had its time. */
async function notices(cluster, rule) {
  await cluster.time.sleep(40_000)
  return cluster.lines
    .filter((line) => line.node === 'n1' && line.fields?.rule === rule)
    .map(({ event, fields }) => (event === 'alert-firing' ? fields.message : 'resolved'))
}

it('sends one notification for a burst of failed runs between successes, until each is retried', () =>
  withTeam({}, async (team) => {
    const { cluster, must, reach } = team
    await define(team, { webhook, steps })
    const ids = []
    for (const n of [0, 1, 0, 1]) ids.push((await deliver(cluster, { n })).body.id)
    const notice = expect.stringMatching(/^2 runs of the webhook .* at step a \(bad-value\)/)
    expect(await notices(cluster, 'webhook_run_failed')).toEqual([notice])
    await must('ana', `POST /runs/${ids[0]}/retry`, {})
    await reach(ids[0], 'failed')
    await must('ana', 'PUT /workflows/w', { webhook, steps: { a: note('fixed') } })
    await must('ana', `POST /runs/${ids[0]}/retry`, { version: 'latest' })
    expect(await notices(cluster, 'webhook_run_failed')).toEqual([notice])
    await must('ana', `POST /runs/${ids[2]}/retry`, { version: 'latest' })
    expect(await notices(cluster, 'webhook_run_failed')).toEqual([notice, 'resolved'])
    expect((await recordOf(cluster)).undone).toMatchObject([{ kind: 'webhook-run', count: 2, settled: 2 }])
  }))

it('sends one notification for each burst of lost deliveries, and writes nothing for others', () =>
  withTeam({}, async (team) => {
    const { cluster, must } = team
    let commits = 0
    onCommand(cluster, workflowState, ({ name }) => void (commits += Number(name === 'recordLosses')))
    await define(team, { webhook, steps })
    await cluster.send('another-secret', 'POST /hooks/w', {})
    await deliver(cluster, { ignore: true })
    await must('ana', 'POST /workflows/w/pause', {})
    await deliver(cluster, { n: 1 })
    await must('ana', 'POST /workflows/w/resume', {})
    expect([await notices(cluster, 'delivery_lost'), commits]).toEqual([[], 0])

    await Promise.all(Array.from({ length: 20 }, () => deliver(cluster, { other: 'private' })))
    await deliver(cluster, { n: 1 })
    const expected = [expect.stringMatching(/^20 deliveries .*\(bad-request\)/)]
    expect([await notices(cluster, 'delivery_lost'), commits]).toEqual([expected, 2])
    for (let count = 21; count < 27; count++) {
      await suspend(cluster, 2 * hourMs)
      await cluster.time.sleep(5000)
      await deliver(cluster, {})
      expected.push(expect.stringContaining(`${count} deliveries`))
      expect(await notices(cluster, 'delivery_lost')).toEqual(expected)
    }
    await suspend(cluster, 24 * hourMs)
    expect(await notices(cluster, 'delivery_lost')).toEqual([...expected, 'resolved'])
    expect((await recordOf(cluster)).undone.map(({ count }) => count)).toEqual([1, 1, 1, 23])
  }))

it('counts a delivery that a cut-off node has refused once, until it arrives again', async () => {
  const deliveries = await Promise.all([1, 2].map((n) => signedByGitHub(secret, { n })))
  await withTeam({ nodes: 3 }, async (team) => {
    const { cluster } = team
    await define(team, { webhook: { ...webhook, verify: 'github' }, steps })
    await cluster.time.sleep(1000)
    const leader = leaderOf(cluster)
    const away = cluster.machines.find((machine) => machine !== leader)
    const send = async (index, machine) =>
      (
        await cluster.send(null, 'POST /hooks/w', deliveries[index].body, {
          headers: deliveries[index].headers,
          machine,
        })
      ).status
    const repair = isolate(cluster, away.id)
    for (const index of [0, 0, 1]) expect(await send(index, away)).toBeGreaterThan(500)
    expect(await send(1, leader)).toBe(202)
    repair()
    await cluster.time.sleep(15_000)
    const notice = expect.stringMatching(/^1 delivery /)
    expect(await notices(cluster, 'delivery_lost')).toEqual([notice])
    await send(0, leader)
    expect(await notices(cluster, 'delivery_lost')).toEqual([notice, 'resolved'])
  })
})

it.each([{ key: 'body.n' }, { when: 'false' }])('settles a lost delivery whose repeat meets %j', (corrected) =>
  withTeam({}, async (team) => {
    const { cluster } = team
    for (const keys of [{ key: 'body.absent' }, corrected]) {
      await define(team, { webhook: { ...webhook, ...keys }, steps })
      await cluster.send(secret, 'POST /hooks/w', { n: 1 }, { headers: { 'idempotency-key': 'first' } })
      await cluster.time.sleep(2000)
    }
    expect(await recordOf(cluster)).toMatchObject({ undone: [{ count: 1, settled: 1 }], problems: [] })
  }),
)

it('reports a schedule that is denied, or whose principal was removed, until it runs again', () => {
  const policies = [{ name: 'no', tools: ['workflows__w'], when: 'arguments.n == 2', deny: 'private' }]
  const scheduled = (n) => ({ schedule: { cron: '*/10 * * * * *', inputs: { n } }, steps })
  return withTeam({ config: { policies } }, async ({ cluster, must }) => {
    const expected = []
    for (const [change, text] of [
      [() => must('ana', 'PUT /workflows/w', scheduled(2)), 'its start is denied'],
      [() => must('ana', 'PUT /workflows/w', scheduled(2)), null],
      [() => must('ana', 'PUT /workflows/w', scheduled(1)), 'resolved'],
      [() => cluster.admin('DELETE /people/key:ana'), 'its principal was removed'],
      [() => must('bo', 'PUT /workflows/w', scheduled(1)), 'resolved'],
    ]) {
      await change()
      if (text !== null) expected.push(text)
      expect(await notices(cluster, 'schedule_skipped')).toEqual(expected.map((each) => expect.stringContaining(each)))
    }
    expect((await recordOf(cluster)).undone).toMatchObject([{ kind: 'denied', count: 8 }])
  })
})

it('shows the runs of a guard only to an admin', () => {
  const policies = [{ name: 'ask', tools: ['s__note'], check: { tool: 'workflows__w' } }]
  return withTeam({ config: { policies } }, async ({ cluster, must, send, listed }) => {
    await must('admin', 'PUT /workflows/w', { expose: true, steps: { a: { value: '${{ inputs.absent }}' } } })
    await listed('workflows__w')
    await send('cy', 'POST /tools/s__note/call', { arguments: { text: 'private' } })
    expect((await recordOf(cluster)).lastFailure).toMatchObject({ step: 'a' })
    expect((await must('ana', 'GET /workflows')).workflows[0].record).toEqual({
      failedKeys: 0,
      undone: [],
      problems: [],
    })
  })
})

it('names the run behind which a schedule queues, until it goes on', () =>
  withTeam({}, async ({ cluster, must, reach }) => {
    const waiting = { a: { approval: {}, when: 'has(inputs.waits)' } }
    await must('ana', 'PUT /workflows/w', { schedule: '*/10 * * * * *', concurrency: { max: 1 }, steps: waiting })
    const { id } = await must('ana', 'POST /workflows/w/runs', { inputs: { waits: true } })
    await reach(id, 'waiting')
    expect(await notices(cluster, 'schedule_skipped')).toEqual([])
    expect((await recordOf(cluster)).problems[0].message).toMatch(/has 4 runs queued .* that is waiting/)
    await must('ana', `POST /runs/${id}/pause`, {})
    const notice = expect.stringContaining(`behind a run that is paused; see "quorate run show ${id}"`)
    expect(await notices(cluster, 'schedule_skipped')).toEqual([notice])
    await must('ana', `POST /runs/${id}/cancel`, {})
    expect(await notices(cluster, 'schedule_skipped')).toEqual([notice, 'resolved'])
  }))

it('reports a webhook whose owner was revoked, before any delivery', () =>
  withTeam({}, async (team) => {
    const { cluster, must } = team
    await define(team, { webhook, steps })
    await cluster.admin('DELETE /keys/ana')
    const notice = expect.stringContaining('refuses every delivery')
    expect(await notices(cluster, 'delivery_lost')).toEqual([notice])
    await must('bo', 'PUT /workflows/w', { webhook, steps })
    await must('bo', 'POST /workflows/w/webhook-secret', { secret })
    expect(await notices(cluster, 'delivery_lost')).toEqual([notice, 'resolved'])
  }))

it.each([
  ['failed', {}],
  ['succeeded', { forEach: [1], continueOnError: true }],
])("counts no undone work in a run that has %s after a descendant's rejection", (status, keys) =>
  withTeam({}, async (team) => {
    const { cluster, must, reach } = team
    await must('ana', 'PUT /workflows/inner', { steps: { a: { approval: {} } } })
    await must('ana', 'PUT /workflows/child', { steps: { a: { workflow: 'inner' } } })
    await define(team, { webhook, steps: { a: { workflow: 'child', ...keys } } })
    const { id } = (await deliver(cluster, { n: 1 })).body
    await cluster.time.sleep(1000)
    await must('bo', `POST /runs/${(await must('bo', 'GET /approvals')).approvals[0].run}/reject`, {})
    await reach(id, status)
    expect((await recordOf(cluster)).undone).toEqual([])
  }),
)

it('settles a loss under webhook.key when that delivery is ignored, and warns of a new key', () =>
  withTeam({}, async (team) => {
    const { cluster, must } = team
    const apply = async (keys) =>
      (await must('ana', 'PUT /workflows/w', { webhook: { ...webhook, ...keys }, steps })).warnings
    await define(team, { webhook, steps })
    expect(await apply({ key: 'body.id' })).toEqual([expect.stringContaining('can start a second run')])
    expect((await deliver(cluster, { id: 7 })).status).toBe(400)
    expect(await apply({ key: '${{ body.id }}', when: 'has(body.n)' })).toEqual([])
    await deliver(cluster, { id: 7, action: 'another' })
    expect(await notices(cluster, 'delivery_lost')).toHaveLength(1)
    await deliver(cluster, { id: 7 })
    expect((await notices(cluster, 'delivery_lost')).at(-1)).toBe('resolved')
  }))
