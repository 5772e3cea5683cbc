/** What the clients of a user learn when that user's process is replaced. */
import { expect, it } from 'vitest'
import { scenario, type Office } from './office.ts'

const lost = "lost this session's state"
const own = { isolation: 'principal', rollout: { drainMs: 0, healthyMs: 0 } }

/** Each client resolves with the text of a result or of an error. */
async function overHttp(office: Office, name: string) {
  const key = await office.keyOf(name)
  return async (tool: string, input = {}, options = {}): Promise<string> => {
    const { body } = await office.cluster.send(key, `POST /tools/files__${tool}/call`, { arguments: input, ...options })
    return body.error?.message ?? body.result.content[0].text
  }
}

async function overMcp(office: Office, name: string, era: 'legacy' | 'modern') {
  const client = await office.connect(name, { era })
  return (tool: string, input = {}) => client.call(tool, input)
}

async function update({ cluster }: Office): Promise<void> {
  await cluster.admin('PATCH /servers/files', { env: { AT: String(cluster.time.elapsed) } })
  await cluster.time.sleep(5000)
}

it.each([
  ['has crashed', (_, process) => process.exit(1)],
  ['was updated', update],
  ['has lost its node', (_, { machine }) => machine.kill()],
])('tells each client once that the process %s', (_case, replace) =>
  scenario(own, async (office) => {
    const { cluster } = office
    const clients = [await overHttp(office, 'ann'), await overMcp(office, 'ann', 'modern')]
    clients.push(await overMcp(office, 'ann', 'legacy'))
    for (const call of clients) await call('save', { text: 'old' })
    const place = await clients[0]('pid')
    const process = office.processes.find(({ machine, pid }) => place === `${machine.id} ${pid}`)
    await replace(office, process)
    await cluster.waitFor('its end', () => !process.isAlive)
    await cluster.time.sleep(10_000)
    for (const [index, call] of clients.entries()) {
      expect(await call('save', { text: 'refused' })).toContain(lost)
      await call('save', { text: index })
    }
    expect(await clients[0]('list')).toBe('notes: 0,1,2')
  }),
)

it('tells a user whose node was drained', () =>
  scenario({ ...own, placement: { replicas: 1 } }, async (office) => {
    const { cluster } = office
    const [{ machine: host }] = office.processes
    const ann = await office.connect('ann', { era: 'modern', machine: cluster.machines.find((each) => each !== host) })
    await ann.call('save', { text: 'old' })
    await cluster.admin(`POST /nodes/${host.id}/drain?force=true`, {})
    await cluster.waitFor('its end', () => office.processes.every(({ machine }) => machine !== host))
    expect([await ann.call('list'), await ann.call('list')]).toEqual([expect.stringContaining(lost), 'notes: '])
  }))

it('tells a session and a stateless client of an update under isolation: auto', () =>
  scenario({ ...own, isolation: 'auto' }, async (office) => {
    const clients = [await overMcp(office, 'ann', 'legacy'), await overMcp(office, 'ann', 'modern')]
    for (const call of clients) await call('save', { text: 'old' })
    await update(office)
    for (const call of clients)
      expect([await call('list'), await call('list')]).toEqual([expect.stringContaining(lost), 'notes: '])
  }))

it('spends no idempotency key on the notification, and spares a new run and a user who has only read', () =>
  scenario({ ...own, tools: { list: { readOnly: true } } }, async (office) => {
    const [ann, bob] = [await overHttp(office, 'ann'), await overHttp(office, 'bob')]
    await ann('save', { text: 'old' })
    await office.run('ann', 'save', { text: 'old' })
    await bob('list')
    await update(office)
    expect(await bob('list')).toBe('notes: ')
    const saveOnce = () => ann('save', { text: 'new' }, { idempotencyKey: 'once' })
    expect([await saveOnce(), await saveOnce()]).toEqual([expect.stringContaining(lost), 'saved'])
    expect((await office.run('ann', 'list')).outputs).toEqual({ text: 'notes: new' })
  }))

it('fails the next step of every run that used the replaced process', () =>
  scenario(own, async (office) => {
    const { cluster } = office
    const key = await office.keyOf('ann')
    const save = { tool: 'files__save' }
    const steps = { first: save, go: { signal: {}, dependsOn: ['first'] }, second: { ...save, dependsOn: ['go'] } }
    await cluster.admin('PUT /workflows/twice', { steps })
    const start = async () => (await cluster.must(key, 'POST /workflows/twice/runs', {})).id
    const runs = [await start(), await start()]
    await cluster.time.sleep(2000)
    await update(office)
    for (const id of runs) {
      await cluster.admin(`POST /runs/${id}/signal`, { step: 'go' })
      await cluster.time.sleep(2000)
      const error = { message: expect.stringContaining(lost) }
      expect(await cluster.must(key, `GET /runs/${id}`)).toMatchObject({ status: 'failed', error })
    }
  }))

it('tells a user whose process was evicted or has slept', () =>
  scenario({ ...own, isolatedMax: 1, placement: { replicas: 1, idleMs: 5000 } }, async (office) => {
    const [ann, bob] = [await overHttp(office, 'ann'), await overMcp(office, 'bob', 'modern')]
    for (const replace of [() => bob('list'), () => office.cluster.time.sleep(20_000)]) {
      expect(await ann('save', { text: 'old' })).toBe('saved')
      await replace()
      expect([await ann('list'), await ann('list')]).toEqual([expect.stringContaining(lost), 'notes: '])
    }
  }))
