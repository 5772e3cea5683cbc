/** A personal account is a user's process with credentials. No other process runs for it. */
import { expect, it } from 'vitest'
import { personal, scenario, type Office } from './office.ts'

const oneNode = { env: personal, placement: { replicas: 1 } }
const tokens = (office: Office): string[] => office.processes.map(({ link }) => String(link.env.TOKEN)).toSorted()

/** Counts the starts of the server's program from now on. */
function countStarts({ cluster }: Office): { count: number } {
  const starts = { count: 0 }
  const script = cluster.scripts['files']
  cluster.scripts['files'] = (process) => ((starts.count += 1), script(process))
  return starts
}

it.each([
  ['a volume for each user', { state: 'stateful' }],
  ['isolation: principal', { isolation: 'principal' }],
  ['isolation: shared', { isolation: 'shared' }],
  ['isolation: auto', { isolation: 'auto' }],
])('starts one process for all clients of a user, with %s', (_form, entry) =>
  scenario({ ...oneNode, ...entry }, async (office) => {
    const starts = countStarts(office)
    const [ann, bob] = await office.two()
    await ann.call('save', { text: 'of ann' })
    expect([await office.post('ann', 'list'), await bob.call('list')]).toEqual(['notes: of ann', 'notes: '])
    expect(await ann.call('remove', { file: 'a' })).toBe('kept')
    expect([starts.count, tokens(office)]).toEqual([2, ['token-of-ann', 'token-of-bob']])
  }),
)

it('runs only the processes of sessions under isolation: session, even with capacity for just one', () =>
  scenario({ ...oneNode, isolation: 'session', isolatedMax: 1 }, async (office) => {
    for (const text of ['first', 'second']) {
      const ann = await office.connect('ann')
      await ann.call('save', { text })
      expect([await ann.call('list'), tokens(office)]).toEqual([`notes: ${text}`, ['token-of-ann']])
      await ann.end()
    }
  }))

it.each(['principal', 'auto'])('reports a crash during a call once, with isolation: %s', (isolation) =>
  scenario({ ...oneNode, isolation }, async (office) => {
    const ann = await office.connect('ann')
    await ann.call('save', { text: 'of ann' })
    const waiting = ann.call('wait', { ms: 5000 })
    await office.cluster.time.sleep(500)
    office.processes[0].exit(1)
    expect(await waiting).toMatch(/^failed: .*state/)
    expect(await ann.call('list')).toBe('notes: ')
  }),
)

it("replaces a user's process when the credential changes, and keeps the other user's", () =>
  scenario({ ...oneNode, isolation: 'auto' }, async (office) => {
    const [ann, bob] = await office.two()
    await bob.call('save', { text: 'of bob' })
    await office.cluster.must(await office.keyOf('ann'), 'PUT /credentials/token?personal=true', { value: 'new-token' })
    await office.cluster.time.sleep(1000)
    expect([await ann.call('list'), await bob.call('list')]).toEqual(['notes: ', 'notes: of bob'])
    expect(tokens(office)).toEqual(['new-token', 'token-of-bob'])
  }))

it("takes an account's calls to a lower tier while its first endpoint is down, and back", () => {
  const endpoints = [{ url: 'http://files.test/first' }, { url: 'http://files.test/second', tier: 'secondary' }]
  const entry = { command: undefined, endpoints, headers: { 'x-token': personal.TOKEN }, placement: { replicas: 1 } }
  return scenario(entry, async (office) => {
    const { cluster } = office
    const script = cluster.scripts['files.test']
    const first = { isDown: false, process: null }
    cluster.scripts['files.test'] = (process) => {
      if (!process.link.url.endsWith('first')) return script(process)
      if (first.isDown) throw new Error('connection refused')
      first.process = process
      return script(process)
    }
    await office.post('ann', 'pid')
    await cluster.time.sleep(1000)
    await office.post('ann', 'save', { text: 'at the first' })
    first.isDown = true
    first.process.exit(1, 'connection refused')
    await cluster.time.sleep(1000)
    await office.post('ann', 'save', { text: 'at the second' })
    expect(await office.post('ann', 'list')).toBe('notes: at the second')
    first.isDown = false
    await cluster.time.sleep(60_000)
    expect(await office.post('ann', 'list')).toBe('notes: ')
  })
})

it("keeps a user's files through an update that fails and one that works", () =>
  scenario({ env: personal, state: 'unknown' }, async (office) => {
    const { cluster } = office
    const script = cluster.scripts['files']
    cluster.scripts['files'] = async (process) => {
      if (process.link.env.BAD) throw new Error('broken')
      const behavior = await script(process)
      Object.assign(behavior.tools, {
        save: ({ text }) => (process.files.write('note', text), 'saved'),
        list: () => `${process.link.env.TAG ?? '1'}: ${process.files.read('note')}`,
      })
      return behavior
    }
    const update = async (env: object): Promise<void> => {
      await cluster.admin('PATCH /servers/files', { env })
      await cluster.serverWhen('files', ({ rollout }) => rollout?.status !== 'running')
      await cluster.time.sleep(5000)
    }
    await office.post('ann', 'save', { text: 'of ann' })
    await update({ BAD: '1' })
    expect(await office.post('ann', 'list')).toMatch(/^1: of ann/)
    await update({ BAD: null, TAG: '2' })
    expect(await office.post('ann', 'list')).toMatch(/^2: of ann/)
    expect(tokens(office)).toEqual(['token-of-ann'])
  }))
