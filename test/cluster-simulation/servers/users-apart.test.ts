/** With authentication, two credentials never share a process or a session of a server under `isolation: auto`. */
import { describe, expect, it } from 'vitest'
import { scenario, updated, type Office } from './office.ts'

const cannotAnswer = { capabilities: {} }
const url = (path: string) => ({ command: undefined, url: `http://files.test/${path}` })

const ways: Record<
  string,
  (office: Office, name: string) => Promise<(tool: string, input?: object) => Promise<string>>
> = {
  'the HTTP API': async (office, name) => (tool, input) => office.post(name, tool, input),
  'a workflow': async (office, name) => async (tool, input) => (await office.run(name, tool, input)).outputs.text,
  async 'a session that cannot answer'(office, name) {
    const client = await office.connect(name, { ...cannotAnswer, path: '/mcp' })
    return (tool, input) => client.call(`files__${tool}`, input)
  },
}

describe.each([
  ['a command', {}],
  ['a URL with sessions', url('sessions')],
])('%s on every node', (_kind, entry) => {
  it.each(Object.keys(ways))('gives each user their own notes through %s', (way) =>
    scenario(entry, async (office) => {
      const [ann, bob] = [await ways[way](office, 'ann'), await ways[way](office, 'bob')]
      await ann('save', { text: 'of ann' })
      await bob('save', { text: 'of bob' })
      for (let count = 0; count < 4; count += 1)
        expect([await ann('list'), await bob('list')]).toEqual(['notes: of ann', 'notes: of bob'])
      expect((await office.show()).warnings.join()).not.toContain('share one process')
    }),
  )

  it("hides a run's results from a reader who is not its user", () =>
    scenario(entry, async (office) => {
      await office.post('ann', 'save', { text: 'of ann' })
      const { id, outputs } = await office.run('ann', 'list')
      const { key } = await office.cluster.admin('POST /keys', { name: 'reader', roles: ['viewer'] })
      await office.cluster.time.sleep(500)
      expect(outputs.text).toBe('notes: of ann')
      expect(JSON.stringify(await office.cluster.must(key, `GET /runs/${id}`))).not.toContain('of ann')
    }))

  it.each(['the HTTP API', 'a session that cannot answer'])(
    'offers a tool that a user has unlocked through %s',
    (way) =>
      scenario(entry, async (office) => {
        const ann = await ways[way](office, 'ann')
        await ann('unlock')
        await office.cluster.time.sleep(2000)
        expect(await ann('extra')).toBe('extra')
      }),
  )
})

it('keeps stateless clients apart', () =>
  scenario({}, async (office) => {
    const [ann, bob] = await office.two({ ...cannotAnswer, era: 'modern' })
    await ann.call('save', { text: 'of ann' })
    expect([await ann.call('list'), await bob.call('list'), await office.post('ann', 'list')]).toEqual([
      'notes: of ann',
      'notes: ',
      'notes: of ann',
    ])
  }))

it('tells such a process that nobody can answer, and reports no loss of it', () =>
  scenario({ placement: { replicas: 1 } }, async (office) => {
    expect(await office.post('ann', 'remove', { file: 'a' })).toBe('deleted')
    const ann = await office.connect('ann', cannotAnswer)
    expect([await ann.call('insist'), ann.received]).toEqual(['failed: Method not found', []])
    for (const process of office.processes) process.exit(1)
    await office.cluster.time.sleep(5000)
    expect([await office.post('ann', 'list'), await ann.call('list')]).toEqual(['notes: ', 'notes: '])
  }))

it.each([
  ['a URL without sessions', url('plain'), {}],
  ['isolation: shared', { isolation: 'shared' }, {}],
  ['an exclusive command', { placement: { exclusive: true } }, {}],
  ['a cluster without authentication', {}, { auth: {} }],
])('shares one connection with %s', (_case, entry, config) =>
  scenario(
    { placement: { replicas: 1 }, ...entry },
    async (office) => {
      await office.post('ann', 'save', { text: 'of ann' })
      expect(await office.post('bob', 'list')).toBe('notes: of ann')
    },
    config,
  ),
)

it('shows the results of a URL without sessions to every reader', () =>
  scenario(url('plain'), async (office) => {
    const { id } = await office.run('ann', 'list')
    const { key } = await office.cluster.admin('POST /keys', { name: 'reader', roles: ['viewer'] })
    await office.cluster.time.sleep(500)
    expect((await office.cluster.must(key, `GET /runs/${id}`)).outputs).toEqual({ text: 'notes: ' })
  }))

it('keeps a session on its process during an update, while the HTTP API gets the new version', () =>
  scenario({ placement: { replicas: 1 }, rollout: { healthyMs: 200, drainMs: 30_000 } }, async (office) => {
    const ann = await office.connect('ann', cannotAnswer)
    await ann.call('save', { text: 'of ann' })
    await office.cluster.admin('PATCH /servers/files', { env: { TAG: '2' } })
    await office.cluster.time.sleep(10_000)
    expect([await ann.call('list'), await office.post('ann', 'list')]).toEqual(['notes: of ann', 'notes: '])
  }))

it('delivers each update of a subscription once, also after a restart of its node', () =>
  scenario({ placement: { replicas: 1 } }, async (office) => {
    const { cluster } = office
    const [{ machine: host }] = office.processes
    const ann = await office.connect('ann', {
      ...cannotAnswer,
      machine: cluster.machines.find((each) => each !== host),
    })
    await ann.request('resources/subscribe', { uri: 'file:///a' })
    const updates = async (): Promise<number> => {
      ann.received.length = 0
      for (const process of office.processes) process.touch?.('file:///a')
      await cluster.time.sleep(1000)
      return ann.received.filter(({ method }) => method === updated).length
    }
    expect(await updates()).toBe(1)
    host.kill()
    await cluster.start()
    await cluster.waitFor('the subscription', () => office.processes.some((each) => each.subscribed?.size > 0))
    await cluster.time.sleep(2000)
    expect(await updates()).toBe(1)
    await ann.call('pid')
    expect(await updates()).toBe(1)
  }))
