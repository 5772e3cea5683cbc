import { expect, it } from 'vitest'
import { note, withTeam } from './team.ts'

it('tells of a step, and lets its role decide with nothing but the message', () =>
  withTeam({ server: { isolation: 'principal' } }, async ({ cluster, must, send, reach }) => {
    const inputs = { type: 'object', properties: { pin: { type: 'string', writeOnly: true } } }
    const message = 'Pay ${{ item }} with ${{ inputs.pin }}? ${{ signalUrl("paid") }}'
    const review = { approval: { message, roles: ['finance'] } }
    const steps = {
      a: note('private'),
      each: { dependsOn: 'a', forEach: [10, 20], steps: { review } },
      paid: { signal: {} },
    }
    await must('ana', 'PUT /workflows/w', { inputs, steps })
    const { id } = await must('cy', 'POST /workflows/w/runs?wait=true', { inputs: { pin: 'very-secret-pin' } })
    const [first, second] = [0, 1].map((item) => `/approvals/${id}:each%5B${item}%5D.review`)
    const alerts = async () =>
      (await cluster.admin('GET /alerts')).alerts.filter(({ rule }) => rule === 'approval_pending')
    await cluster.waitFor('the alerts', async () => (await alerts()).length === 2)
    expect(JSON.stringify(await alerts())).toContain('of workflow w by the role finance')
    expect(JSON.stringify(await alerts())).not.toContain('Pay')

    const shown = await must('fay', `GET ${first}`)
    expect(shown).toMatchObject({
      mayApprove: true,
      roles: ['finance'],
      message: expect.stringContaining('Pay 10 with'),
    })
    expect(shown.message).not.toMatch(/very-secret-pin|qsig_/)
    expect((await must('vi', `GET ${first}`)).message).toContain('withheld')
    expect((await send('fay', `GET /runs/${id}`)).status).toBe(403)
    expect((await send('ned', `POST ${first}/approve`)).status).toBe(404)
    for (const who of ['cy', 'ana', 'admin']) {
      expect((await must(who, `GET ${first}`)).mayApprove).toBe(false)
      expect((await send(who, `POST ${first}/approve`)).status).toBe(403)
      expect((await send(who, `POST /runs/${id}/approve`, { step: 'each[0].review' })).status).toBe(403)
    }
    expect(await must('fay', `POST ${first}/approve`)).not.toHaveProperty('steps')
    await must('fay', `POST ${second}/reject`)
    const run = await reach(id, 'failed')
    expect([run.steps['each.review'].items[0].output.by, run.error.message]).toEqual(['key:fay', 'rejected by key:fay'])
  }))

it('needs a second person only where the step says so, and lists a client her own runs', () =>
  withTeam({}, async ({ must, send, reach }) => {
    const steps = { a: { approval: {} }, b: { approval: { allowSelf: false }, dependsOn: 'a' } }
    await must('ana', 'PUT /workflows/w', { steps })
    const hers = await must('cy', 'POST /workflows/w/runs?wait=true')
    const { id } = await must('ana', 'POST /workflows/w/runs?wait=true')
    expect((await send('cy', `POST /approvals/${hers.id}:a/approve`)).status).toBe(403)
    await must('ana', `POST /approvals/${id}:a/approve`)
    expect((await send('ana', `POST /runs/${id}/approve`, { step: 'b' })).text).toContain('a second person')
    expect((await send('ana', `POST /approvals/${id}:b/approve`)).text).toContain('a second person')
    await must('bo', `POST /runs/${id}/approve`)
    await reach(id, 'succeeded')

    expect(await must('cy', 'GET /runs?limit=1')).toEqual({ runs: [expect.objectContaining({ id: hers.id })] })
    const misspelt = { steps: { a: { approval: { roles: ['finanse'] } } } }
    expect((await must('ana', 'POST /workflows/w/validate', misspelt)).warnings.join()).toContain('"finance"')
  }))

const text = { type: 'string' }
const secret = { type: 'string', writeOnly: true }

it.each([1, 1000])('prefills a draft of %i lines without secrets, and counts only what is submitted', (lines) =>
  withTeam({ server: { isolation: 'principal' } }, async ({ must, send, reach }) => {
    const reply = 'Dear [redacted]\n'.repeat(lines)
    const schema = { required: ['reply'], properties: { reply: text, code: secret, url: text, more: {} } }
    const more = { hint: 'use ${{ inputs.pin }}', list: ['${{ inputs.pin }}'], size: 0 }
    const data = { reply: '${{ steps.draft.output }}', code: 'abc', url: '${{ signalUrl("paid") }}', more }
    const steps = {
      a: note('private'),
      draft: { value: reply, dependsOn: 'a' },
      review: { approval: { message: 'Send?', roles: ['finance'], schema, data } },
      paid: { signal: {} },
    }
    await must('ana', 'PUT /workflows/w', { inputs: { properties: { pin: secret } }, steps })
    const { id } = await must('cy', 'POST /workflows/w/runs?wait=true', { inputs: { pin: 'very-secret-pin' } })
    const route = `/approvals/${id}:review`
    expect((await must('fay', `GET ${route}`)).prefill).toEqual({
      reply,
      code: '[redacted]',
      url: expect.stringContaining('[redacted]'),
      more: { hint: 'use [redacted]', list: ['[redacted]'], size: 0 },
    })
    expect((await send('vi', `GET ${route}`)).text).not.toMatch(/Dear|steps\.draft/)
    expect((await send('fay', 'GET /approvals')).text).not.toMatch(/Dear|steps\.draft/)
    expect((await must('cy', `GET /runs/${id}?values=false`)).steps.review.message).toBe('Send?')

    expect((await send('fay', `POST ${route}/approve`, { data: {} })).status).toBe(400)
    await must('fay', `POST ${route}/approve`, { data: { reply: 'Hello', code: 'xyz' }, comment: 'very-secret-pin?' })
    await must('cy', `POST /runs/${id}/signal`, {})
    expect((await reach(id, 'succeeded')).steps.review.output.data).toEqual({ reply: 'Hello', code: 'xyz' })
    expect((await must('fay', `GET ${route}`)).data).toEqual({ reply: 'Hello', code: '[redacted]' })
    // A mask would tell her that she has guessed right.
    expect((await must('fay', `GET ${route}`)).decisions[0].comment).toBe('very-secret-pin?')
    expect((await must('ana', `GET ${route}`)).decisions[0].comment).toBe('[redacted]?')
  }),
)

it('keeps decisions, and shows their values only to the decider and the readers of the run', () =>
  withTeam({ server: { isolation: 'principal' } }, async ({ cluster, must, send, reach }) => {
    const ask = { approval: { roles: ['finance'] }, dependsOn: 'a', continueOnError: true }
    const steps = {
      a: note('private'),
      each: { ...ask, forEach: [1, 2] },
      late: { ...ask, timeoutMs: 1 },
      never: { ...ask, when: 'false' },
      open: ask,
    }
    await must('ana', 'PUT /workflows/w', { steps })
    const { id } = await must('cy', 'POST /workflows/w/runs?wait=true')
    const [first, second] = [0, 1].map((item) => `/approvals/${id}:each%5B${item}%5D`)
    await must('fay', `POST ${first}/approve`, { comment: 'planted', data: 'planted' })
    await must('fay', `POST ${second}/reject`, { comment: 'planted: no' })
    await cluster.waitFor('the timeout', async () => (await must('fay', 'GET /approvals?status=expired')).approvals[0])
    await must('cy', `POST /runs/${id}/cancel`)
    await reach(id, 'cancelled')

    expect((await must('fay', 'GET /approvals')).approvals).toEqual([])
    const { approvals } = await must('fay', 'GET /approvals?status=all')
    expect(Object.fromEntries(approvals.map(({ step, status }) => [step, status]))).toEqual({
      'each[0]': 'approved',
      'each[1]': 'rejected',
      late: 'expired',
      open: 'cancelled',
    })
    expect(approvals.filter(({ mayApprove, mayReject }) => mayApprove || mayReject)).toEqual([])
    expect((await must('fay', 'GET /approvals?status=pending')).approvals).toEqual([])
    expect((await send('fay', `POST ${first}/reject`)).text).toContain('its status is approved')
    for (const who of ['fay', 'cy', 'ana']) {
      expect((await must(who, `GET ${first}`)).data).toBe('planted')
      expect((await must(who, `GET ${second}`)).decisions).toMatchObject([
        { verdict: 'reject', by: 'key:fay', comment: 'planted: no' },
      ])
    }
    const { key } = await cluster.admin('POST /keys', { name: 'flo', roles: ['finance'] })
    for (const route of [first, second, '/approvals?status=all']) {
      const ofColleague = (await cluster.send(key, `GET ${route}`)).text
      expect(ofColleague).toContain('key:fay')
      expect(ofColleague).not.toContain('planted')
      for (const who of ['vi', 'ned']) expect((await send(who, `GET ${route}`)).text).not.toMatch(/planted|key:fay/)
    }
  }))

it('lists no waiting step of a terminated run', () =>
  withTeam({}, async ({ must }) => {
    await must('ana', 'PUT /workflows/w', { steps: { a: { approval: {} } } })
    const { id } = await must('ana', 'POST /workflows/w/runs?wait=true')
    await must('ana', `POST /runs/${id}/terminate`)
    expect((await must('ana', 'GET /approvals?status=all')).approvals).toMatchObject([
      { status: 'cancelled', mayApprove: false },
    ])
  }))

it('finds mistakes in a prefill', () =>
  withTeam({}, async ({ must }) => {
    const schema = { type: 'object', required: ['reply', 'code'], properties: { reply: text, code: secret } }
    const findings = async (approval) => {
      const definition = { inputs: { properties: { pin: secret } }, steps: { a: { approval } } }
      const { problems, warnings } = await must('ana', 'POST /workflows/w/validate', definition)
      return [...problems.map(({ message }) => message), ...warnings].join()
    }
    expect(await findings({ schema, data: { reply: 'Hi' } })).toBe('')
    expect(await findings({ schema, data: '${{ {"reply": "Hi"} }}' })).toBe('')
    expect(await findings({ data: { reply: 'Hi' } })).toContain('add a "schema"')
    expect(await findings({ schema, data: { replay: 'Hi' } })).toContain('unknown key "replay"')
    expect(await findings({ schema, data: 'inputs.pin' })).toContain('plain text')
    expect(await findings({ schema, data: { reply: '${{ steps.b.output }}' } })).toContain('unknown step')
    for (const data of [{ code: 'a' }, { reply: '${{ inputs.pin }}' }])
      expect(await findings({ schema, data })).toBe('')
  }))

it('submits the real value of a prefilled secret that the approver leaves as it is, and never shows it', () =>
  withTeam({ server: { isolation: 'principal' } }, async ({ must, send, reach }) => {
    const schema = {
      properties: { url: { ...text, pattern: 'pin|other', default: 'other' }, code: secret, note: text },
    }
    const data = { url: 'to/${{ inputs.pin }}', code: 'abc', note: 'Hi' }
    const steps = {
      a: note('private'),
      review: { approval: { message: 'Send?', roles: ['finance'], schema, data }, dependsOn: 'a' },
    }
    const shown = { url: 'to/[redacted]', code: '[redacted]', note: 'Hi' }
    const real = { url: 'to/very-secret-pin', code: 'abc', note: 'Hi' }
    const cases = [
      [undefined, real],
      [shown, real],
      [
        { ...shown, note: 'Hello' },
        { ...real, note: 'Hello' },
      ],
      [
        { ...shown, note: 'It says [redacted]' },
        { ...real, note: 'It says [redacted]' },
      ],
      [
        { ...shown, url: 'other' },
        { ...real, url: 'other' },
      ],
      [
        { ...shown, code: 'xyz' },
        { ...real, code: 'xyz' },
      ],
      [
        { ...shown, code: '' },
        { ...real, code: '' },
      ],
      [{ url: shown.url }, { url: real.url }],
      [{ note: 'Hello' }, { url: real.url, note: 'Hello' }],
      [{}, { url: real.url }],
    ]
    // The run's views mask the secret, so the workflow compares.
    const check = { value: '${{ steps.review.output.data == inputs.expected }}' }
    await must('ana', 'PUT /workflows/w', { inputs: { properties: { pin: secret } }, steps: { ...steps, check } })
    for (const [given, expected] of cases) {
      const inputs = { pin: 'very-secret-pin', expected }
      const { id } = await must('cy', 'POST /workflows/w/runs?wait=true', { inputs })
      const route = `/approvals/${id}:review`
      expect((await must('fay', `GET ${route}`)).prefill).toEqual(shown)
      const edited = await send('fay', `POST ${route}/approve`, { data: { url: 'other/[redacted]' } })
      expect(edited.text).toContain('data.url was changed, but still has [redacted]')
      const answer = await must('fay', `POST ${route}/approve`, { data: given })
      expect([given, (await reach(id, 'succeeded')).steps.check.output]).toEqual([given, true])
      expect(JSON.stringify([answer, await must('fay', `GET ${route}`)])).not.toMatch(/very-secret|"abc"/)
    }
  }))
