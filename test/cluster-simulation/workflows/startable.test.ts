import { expect, it } from 'vitest'
import { adminKey } from '../world/cluster.ts'
import { note, withTeam } from './team.ts'

const policies = [
  { name: 'who', tools: ['workflows__denied'], when: 'principal.id != "key:ana"', deny: 'only for Ana' },
  { name: 'what', tools: ['workflows__plain'], when: 'arguments.amount > 100', deny: 'too much' },
  { name: 'ask', tools: ['workflows__held'], approval: {} },
]
const auth = {
  apiKeys: [{ name: 'admin', key: adminKey, roles: ['admin'] }],
  roles: {
    finance: { tools: ['s__note'] },
    narrow: { tools: ['s__note'], operations: ['workflow.run'] },
    desk: { groups: ['desk'] },
  },
}

it('lists only what the caller may start', () =>
  withTeam({ config: { policies, auth } }, async ({ must, send }) => {
    const steps = {
      plain: note('a'),
      held: note('a'),
      denied: note('a'),
      other: { tool: 's__guard' },
      poller: { ...note('a'), once: '${{ run.id }}' },
      parent: { workflow: 'poller' },
    }
    for (const [name, a] of Object.entries(steps)) await must('admin', `PUT /workflows/${name}`, { steps: { a } })
    const names = async (who, query = '') =>
      (await must(who, `GET /startable-workflows${query}`)).workflows.map(({ name }) => name)
    expect(await names('ana')).toEqual(Object.keys(steps).toSorted())
    expect(await names('cy')).toEqual(['held', 'other', 'plain'])
    expect(await names('ned')).toEqual(['held', 'plain'])
    for (const name of ['poller', 'denied', 'missing']) expect(await names('cy', `?name=${name}`)).toEqual([])
    const { next } = await must('cy', 'GET /startable-workflows?limit=2')
    expect(await names('cy', `?after=${next}`)).toEqual(['plain'])
    for (const who of ['vi', 'fay']) expect((await send(who, 'GET /startable-workflows')).status).toBe(403)

    const { warnings } = await must('ana', 'POST /workflows/w/validate', { expose: true, steps: { a: steps.poller } })
    expect(warnings.join()).toContain('their calls are denied')
  }))

it('shows the inputs, but no step and no default of a secret', () =>
  withTeam({}, async ({ must, send }) => {
    const pin = { type: 'string', writeOnly: true }
    const properties = {
      default: { type: 'string' },
      pin: { ...pin, default: 'planted' },
      login: { properties: { pin }, default: { pin: 'planted' } },
    }
    const inputs = { required: ['default', 'pin'], properties }
    await must('ana', 'PUT /workflows/w', { description: 'Pays.', inputs, steps: { a: note('planted') } })
    const shown = { required: ['default'], properties: { ...properties, pin, login: { properties: { pin } } } }
    expect(await must('cy', 'GET /startable-workflows?name=w')).toEqual({
      workflows: [{ name: 'w', description: 'Pays.', inputs: shown }],
    })
    expect((await send('cy', 'GET /workflows/w')).status).toBe(403)
  }))
