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
