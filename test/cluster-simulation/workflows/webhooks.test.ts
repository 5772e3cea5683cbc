import { Webhook } from 'standardwebhooks'
import { expect, it } from 'vitest'
import { apply, exported } from '../apply/applying.ts'
import { isolate, leaderOf, onCommand, restoreBackup, workflowState } from '../world/cluster.ts'
import { note, signedByGitHub, withTeam } from './team.ts'

const secret = "It's a secret of this test"
const form = { 'content-type': 'application/x-www-form-urlencoded' }
const steps = { a: note('hello') }
const byToken = { name: 'w', webhook: { verify: 'token' }, steps }
const rotate = 'POST /workflows/w/webhook-secret'
const deliver = (cluster, { body, headers }, options = {}) =>
  cluster.send(null, 'POST /hooks/w', body, { headers, ...options })
const statusWith = async (cluster, token, options?) => (await cluster.send(token, 'POST /hooks/w', {}, options)).status
const latest = async (cluster) => (await cluster.admin('GET /workflows/w/webhook')).deliveries[0]

it("starts one run for each of GitHub's deliveries, and says what became of the others", async () => {
  const push = await signedByGitHub(secret, '{ "ref": "main",\n "after": "ü ${{ 1 }}" }', { cookie: 'a=b' })
  const asForm = await signedByGitHub(secret, `payload=${encodeURIComponent('{"ref":"main","after":"a+b"}')}`, form)
  const others = [
    [await signedByGitHub(secret, { ref: 'other' }), 204, 'when is false'],
    [await signedByGitHub(secret, { zen: '' }, { 'x-github-event': 'ping' }), 204, 'ping'],
    [await signedByGitHub(secret, { ref: 'main' }), 400, 'webhook.inputs: cannot evaluate'],
    [await signedByGitHub(secret, { ref: 'main', after: 1 }), 400, 'cannot run workflow'],
    [await signedByGitHub(secret, '{"ref":'), 400, 'not valid JSON'],
    [await signedByGitHub(secret, '<a/>', { 'content-type': 'text/xml' }), 415, 'send JSON'],
    [await signedByGitHub('another secret', '{"ref":'), 401, 'does not match'],
    [{ ...push, body: Buffer.from([0xff]) }, 401, 'does not match'],
    [{ ...push, headers: {} }, 401, 'X-Hub-Signature-256 is missing'],
  ]
  await withTeam({ nodes: 3 }, async ({ cluster, must, reach, runs }) => {
    const webhook = {
      verify: 'github',
      when: 'body.ref == "main"',
      inputs: { commit: '${{ body.after }}', seen: '${{ headers }}' },
    }
    const inputs = { type: 'object', properties: { commit: { type: 'string' }, seen: {} } }
    expect((await must('ana', 'PUT /workflows/w', { webhook, inputs, steps })).warnings).toEqual([])
    expect([(await deliver(cluster, push)).status, (await latest(cluster)).reason]).toEqual([
      401,
      expect.stringContaining('no secret'),
    ])
    await must('ana', rotate, { secret })

    const answers = await Promise.all(
      cluster.machines.map((machine) =>
        deliver(cluster, push, { machine, headers: { ...push.headers, 'x-github-delivery': machine.id } }),
      ),
    )
    const { id } = answers[0].body
    expect(answers.map(({ status, body }) => [status, body.id])).toEqual(answers.map(() => [202, id]))
    expect(answers.filter(({ body }) => !body.repeated)).toHaveLength(1)
    const run = await reach(id, 'succeeded')
    expect(run).toMatchObject({ startedBy: 'key:ana', fromWebhook: true, traceId: id.replaceAll('-', '') })
    expect(run.inputs).toMatchObject({ commit: 'ü ${{ 1 }}', seen: { 'x-github-event': 'push' } })
    expect(Object.keys(run.inputs.seen).join()).not.toMatch(/signature|cookie/)
    expect((await reach((await deliver(cluster, asForm)).body.id, 'succeeded')).inputs.commit).toBe('a+b')

    for (const [delivery, status, reason] of others) {
      expect((await deliver(cluster, delivery)).status).toBe(status)
      expect(await latest(cluster)).toMatchObject({ status, reason: expect.stringContaining(reason) })
    }
    expect(await runs()).toHaveLength(2)
    const { records } = await cluster.admin('GET /audit?action=webhook.receive')
    expect(records).toContainEqual(expect.objectContaining({ principal: 'key:ana', target: 'w', run: id }))
  })
})

it('verifies Standard Webhooks, and knows a repeat after its run was deleted', () =>
  withTeam({ config: { workflows: { retainedRunsMax: 1 } } }, async ({ cluster, must, send, reach, runs }) => {
    await must('ana', 'PUT /workflows/w', { webhook: { verify: 'standard' }, steps })
    expect((await send('ana', rotate, { secret })).status).toBe(400)
    const signer = new Webhook((await must('ana', rotate)).secret)
    function signed(id, ageMs = 0, body = 'a=1&a=2&b=%C3%BC+x') {
      const at = new Date(cluster.time.wall - ageMs)
      const signature = `v1,b2xk ${signer.sign(id, at, body)}`
      const seconds = String(Math.floor(at.getTime() / 1000))
      return {
        body,
        headers: { ...form, 'webhook-id': id, 'webhook-timestamp': seconds, 'webhook-signature': signature },
      }
    }
    const first = signed('one')
    const { id } = (await deliver(cluster, first)).body
    expect((await reach(id, 'succeeded')).inputs).toEqual({ a: ['1', '2'], b: 'ü x' })
    const renamed = { ...first, headers: { ...first.headers, 'webhook-id': 'two' } }
    for (const wrong of [renamed, signed('two', 400_000), signed('two', -400_000)])
      expect((await deliver(cluster, wrong)).status).toBe(401)
    expect((await deliver(cluster, signed('two'))).body.repeated).toBe(false)
    await cluster.time.sleep(60_000)
    await cluster.waitFor('retention', async () => (await runs()).length === 1)
    expect((await deliver(cluster, signed('one', 0, '{"attempt":2}'))).body).toEqual({ id, repeated: true })
  }))

it('writes nothing for a flood of unverified requests, and answers them all alike', () =>
  withTeam({}, async ({ cluster, must, keys, reach }) => {
    await must('ana', 'PUT /workflows/w', byToken)
    const token = (await must('ana', rotate)).secret
    const { id } = await cluster.must(token, 'POST /hooks/w', {})
    await reach(id, 'succeeded')
    await cluster.time.sleep(120_000)
    const { parts } = cluster.machines[0]
    const before = parts.cluster.state.appliedIndex
    const answers = await Promise.all(
      Array.from({ length: 200 }, (_, at) =>
        cluster.send(at % 3 ? keys.admin : null, `POST /hooks/${at % 2 ? 'w' : at}`, '{'),
      ),
    )
    await cluster.time.sleep(120_000)
    expect(parts.cluster.state.appliedIndex).toBe(before)
    expect([...new Set(answers.map(({ status, body }) => `${status} ${body.error.message}`))]).toEqual([
      expect.stringMatching(/^401/),
    ])
    const { deliveries } = await must('ana', 'GET /workflows/w/webhook')
    expect([deliveries.length, deliveries.at(-1).run]).toEqual([11, id])
    expect((await parts.metrics.scrape()).match(/^quorate_webhook_deliveries_total.* 100$/gm)).toHaveLength(2)
  }))

it('keeps a flood waiting while it answers a large verified delivery', () =>
  withTeam({}, async ({ cluster, must }) => {
    await must('ana', 'PUT /workflows/w', byToken)
    const token = (await must('ana', rotate)).secret
    let refused = 0
    const flood = Array.from({ length: 100 }, () => statusWith(cluster, 'wrong').then(() => refused++))
    await cluster.waitFor('a refusal', () => refused > 0)
    expect((await cluster.send(token, 'POST /hooks/w', { text: 'x'.repeat(600_000) })).status).toBe(202)
    expect(refused).toBeLessThan(50)
    await Promise.all(flood)
  }))

it("lends nobody another's rights, and shows the secret only once", () =>
  withTeam({}, async ({ cluster, must, send, keys }) => {
    const definition = { ...byToken, steps: { a: { workflow: 'child' } } }
    await must('ana', 'PUT /workflows/child', { steps })
    await must('admin', 'PUT /workflows/w', definition)
    for (const who of ['ana', 'vi', 'cy']) expect((await send(who, rotate)).status).toBe(403)
    const token = (await must('admin', rotate)).secret
    expect((await send('ana', 'PUT /workflows/child', { steps })).text).toContain('the webhook of workflow')
    const shown = await Promise.all(
      ['workflows', 'workflows/w', 'workflows/w/webhook', 'audit'].map((path) => cluster.admin(`GET /${path}`)),
    )
    const stored = cluster.machines[0].parts.cluster.module(workflowState).tables.webhooks.values()
    expect(JSON.stringify([shown, stored, cluster.lines, await exported(cluster)])).not.toContain(token)

    expect((await must('admin', 'PUT /workflows/w', byToken)).warnings).toEqual([])
    expect((await must('ana', 'POST /workflows/w/validate', definition)).warnings.join()).toContain('ends its secret')
    const { plan } = await apply(cluster, definition, { key: keys.ana, onlyCompares: true })
    expect(JSON.stringify(plan.consequences)).toContain('refuses every delivery')
    expect(await statusWith(cluster, token)).toBe(202)
    expect((await must('ana', 'PUT /workflows/w', byToken)).warnings.join()).toContain('ends its secret')
    expect((await cluster.admin('GET /status')).warnings.join()).toContain('refuses every delivery')
    await must('admin', 'PUT /workflows/w', byToken)
    expect(await statusWith(cluster, token)).toBe(401)

    const next = (await must('admin', rotate)).secret
    await must('admin', 'DELETE /workflows/w')
    await must('admin', 'PUT /workflows/w', byToken)
    expect(await statusWith(cluster, next)).toBe(401)
  }))

it('follows the rotation, leak, removal and revocation of its principal', () =>
  withTeam({}, async ({ cluster, must, send, keys }) => {
    await must('ana', 'PUT /workflows/w', byToken)
    for (const setter of ['ana', 'admin']) {
      const token = (await must(setter, rotate)).secret
      await cluster.admin('POST /keys/ana/rotate', {})
      expect(await statusWith(cluster, token)).toBe(202)
      const rotated = await cluster.admin('POST /keys/ana/rotate', { endGrants: true })
      expect(JSON.stringify(rotated)).toContain('1 webhook secret (w)')
      expect(await statusWith(cluster, token)).toBe(401)
      keys.ana = rotated.key
    }
    const token = (await must('ana', rotate)).secret
    expect(await statusWith(cluster, token)).toBe(202)
    expect(JSON.stringify(await cluster.admin('DELETE /people/key:ana'))).toContain('1 webhook (w)')
    expect([await statusWith(cluster, token), (await send('bo', 'POST /workflows/w/resume')).status]).toEqual([
      401, 409,
    ])

    expect((await apply(cluster, byToken, { key: keys.bo })).changes).toEqual(['change workflow w'])
    const ofBo = (await must('bo', rotate)).secret
    expect((await cluster.admin('DELETE /keys/bo')).warnings.join()).toContain(
      'the webhook of workflow w runs as key:bo',
    )
    expect(await statusWith(cluster, ofBo)).toBe(401)
    expect((await apply(cluster, byToken, { takeOver: true })).changes).toEqual(['change workflow w'])

    // Whoever has set a secret knows it, and must not go on starting another principal's runs.
    const { key } = await cluster.admin('POST /keys', { name: 'deputy', roles: ['admin'] })
    const ofDeputy = (await cluster.must(key, rotate, {})).secret
    expect(await statusWith(cluster, ofDeputy)).toBe(202)
    expect(JSON.stringify(await cluster.admin('DELETE /keys/deputy'))).toContain('1 webhook secret (w)')
    expect(await statusWith(cluster, ofDeputy)).toBe(401)
  }))

it('obeys policies and pauses, and keeps its secret through a restore and a new cluster secret', () => {
  const policies = [{ name: 'big', tools: ['workflows__w'], when: 'has(arguments.big)', approval: {} }]
  return withTeam({ config: { policies } }, async ({ cluster, must }) => {
    const scheduled = (paused) => ({ ...byToken, schedule: { cron: '0 0 1 6 *', paused } })
    await apply(cluster, scheduled(false))
    const token = (await must('admin', rotate)).secret
    const keyed = { headers: { 'idempotency-key': 'k' } }
    expect((await cluster.send(token, 'POST /hooks/w', { big: true })).status).toBe(403)
    await apply(cluster, scheduled(true))
    expect(await statusWith(cluster, token, keyed)).toBe(202)
    for (const pause of [() => must('bo', 'POST /workflows/w/pause'), () => restoreBackup(cluster)]) {
      await pause()
      expect((await apply(cluster, scheduled(false))).warnings.join()).toContain('the webhook of workflow w is paused')
      expect([await statusWith(cluster, token), await statusWith(cluster, token, keyed)]).toEqual([409, 202])
      await must('bo', 'POST /workflows/w/resume')
    }
    await cluster.admin('POST /secret/rotate', { secret: 'another secret of the simulated cluster, just as long' })
    await cluster.waitFor('the rotation', () => cluster.lines.some(({ event }) => event === 'secret-rotated'))
    expect(await statusWith(cluster, token)).toBe(202)
  })
})

it('warns in the status of the triggers that a restore has paused, until somebody decides', () =>
  withTeam({}, async ({ cluster, must }) => {
    const bySchedule = (name: string) => ({ name, schedule: '0 3 * * *', steps })
    const workflows = [byToken, ...['kept', 'resumed', 'unused'].map(bySchedule)]
    for (const workflow of workflows) await must('ana', `PUT /workflows/${workflow.name}`, workflow)
    await must('ana', 'POST /workflows/unused/pause')
    const warned = async () =>
      (await cluster.admin('GET /status')).warnings
        .join()
        .match(/(?<=workflow )\w+(?= has been paused since a restore)/g)
    await restoreBackup(cluster)
    await must('ana', 'PUT /workflows/w', byToken)
    expect(await warned()).toEqual(['kept', 'resumed', 'w'])
    await must('ana', 'POST /workflows/kept/pause')
    for (const name of ['resumed', 'w']) await must('ana', `POST /workflows/${name}/resume`)
    expect(await warned()).toBeNull()
  }))

it('warns in the status of a secret that the cluster cannot decrypt', () =>
  withTeam({}, async ({ cluster, must }) => {
    await must('ana', 'PUT /workflows/w', byToken)
    await must('ana', rotate)
    const warnings = async () => (await cluster.admin('GET /status')).warnings.join()
    expect(await warnings()).not.toContain('webhook')
    const { parts } = cluster.machines[0]
    const state = parts.cluster.module(workflowState)
    const { principal } = state.tables.webhooks.get('w').context
    const sealed = await parts.consensus.sealer.seal(secret, 'another purpose')
    await state.propose('setWebhookSecret', { name: 'w', sealed, setBy: principal, runsAs: principal })
    expect(await warnings()).toContain('refuses every delivery')
  }))

it('accepts nothing on a node that is cut off, and starts one run if the leader dies with the delivery', () =>
  withTeam({ nodes: 3 }, async ({ cluster, must, reach, runs }) => {
    await must('ana', 'PUT /workflows/w', { ...byToken, steps: { a: { sleepMs: 1 } } })
    const old = (await must('ana', rotate)).secret
    await cluster.time.sleep(1000)
    const leader = leaderOf(cluster)
    const machine = cluster.machines.find((each) => each !== leader)
    const repair = isolate(cluster, machine.id)
    const token = (await must('ana', rotate, {}, { machine: leader })).secret
    for (const each of [old, token]) expect(await statusWith(cluster, each, { machine })).toBe(503)
    repair()
    await expect(cluster.must(old, 'POST /hooks/w', {}, { machine })).rejects.toThrow('401')

    onCommand(
      cluster,
      workflowState,
      ({ name }) => name.startsWith('start') && cluster.time.after(0, () => leader.kill()),
    )
    const answer = await cluster.send(token, 'POST /hooks/w', {}, { machine, headers: { 'idempotency-key': 'k' } })
    expect(answer).toMatchObject({ status: 202, body: { repeated: false } })
    await reach(answer.body.id, 'succeeded')
    expect(await runs()).toHaveLength(1)
  }))

it('refuses mistakes in the keys of webhooks, approvals and exposure', () =>
  withTeam({}, async ({ send }) => {
    const approval = (keys) => ({ steps: { a: { approval: keys } } })
    for (const [keys, error] of [
      [approval({ roles: ['${{ inputs.role }}'] }), 'without an expression'],
      [{ webhook: {} }, 'webhook.verify'],
      [{ webhook: { verify: 'token', when: 'inputs.a' } }, 'available here: body, headers'],
      [{ expose: { waitMs: '2d' } }, '12h'],
    ])
      expect((await send('ana', 'PUT /workflows/w', { steps, ...keys })).text).toContain(error)
  }))
