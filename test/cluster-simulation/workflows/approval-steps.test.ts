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
