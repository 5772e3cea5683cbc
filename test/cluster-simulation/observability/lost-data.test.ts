/** The verdict when no node has the files of a volume any more. It must not wait for an alert, or depend on one. */
import { expect, it } from 'vitest'
import { adminKey, blobsOn, simulate, type Cluster } from '../world/cluster.ts'

const scripts = {
  notes: ({ files }) => ({
    tools: { read: () => files?.read('notes') ?? '', save: () => (files.write('notes', 'mine'), 'saved') },
  }),
}

const call = async (cluster: Cluster, tool: string) =>
  (await cluster.send(adminKey, `POST /tools/s__${tool}/call`, { arguments: {} })).body.result?.content[0].text
const verdicts = (cluster: Cluster) =>
  Promise.all(
    cluster.machines.map(async (machine) => (await cluster.admin('GET /status', undefined, { machine })).verdict),
  )
const filesOf = (machine) => blobsOn(machine).map((key) => `${machine.dataDir}/blobs/${key}`)

const harms = {
  deleted: (system, file: string) => system.remove(file),
  damaged: (system, file: string) => system.write(system.find(file), Buffer.from('garbage')),
}

/** Saves a note in the admin's volume, and leaves its only copies in the blob stores. */
async function storeNote(cluster: Cluster): Promise<void> {
  await cluster.admin('POST /servers', { name: 's', command: 'notes', volume: { home: true, per: 'principal' } })
  await cluster.serverWhen('s', ({ isServing }) => isServing)
  expect(await call(cluster, 'save')).toBe('saved')
  await cluster.admin('PATCH /servers/s', { disabled: true })
  await cluster.time.sleep(120_000)
  await cluster.admin('PATCH /servers/s', { disabled: false })
  await cluster.serverWhen('s', ({ isServing }) => isServing)
}

const lost = {
  state: 'degraded',
  problems: expect.arrayContaining([
    expect.objectContaining({ message: expect.stringMatching(/^n\d cannot find 1 stored value on any node/) }),
  ]),
}

it.each([
  [1, 'deleted', true],
  [3, 'deleted', false],
  [3, 'damaged', true],
])('is degraded once a call has missed a volume: %i nodes, %s files, alerts: %s', (nodes, harm, enabled) =>
  simulate({ scripts, nodes, config: { alerts: { enabled } } }, async (cluster) => {
    await storeNote(cluster)
    for (const machine of cluster.machines) for (const file of filesOf(machine)) harms[harm](machine.disk.system, file)
    expect(await call(cluster, 'read')).toBeUndefined()
    await cluster.time.sleep(1000)
    for (const verdict of await verdicts(cluster)) expect(verdict).toMatchObject(lost)

    await cluster.time.sleep(90_000)
    for (const { problems } of await verdicts(cluster))
      expect(problems.filter(({ message }) => message.includes('no copy'))).toEqual([])
    const [{ owner }] = (await cluster.admin('GET /volumes?user=*')).volumes
    await cluster.admin(`DELETE /servers/s/volume?user=${owner}`)
    await cluster.time.sleep(3000)
    for (const verdict of await verdicts(cluster)) expect(verdict).toMatchObject({ state: 'healthy', problems: [] })
  }),
)

it('is degraded after a restart without the files, before anybody calls', () =>
  simulate({ scripts }, async (cluster) => {
    await storeNote(cluster)
    for (const machine of cluster.machines) machine.kill()
    for (const machine of cluster.machines) for (const file of filesOf(machine)) machine.disk.system.remove(file)
    await cluster.start()
    await cluster.time.sleep(7000)
    for (const verdict of await verdicts(cluster)) expect(verdict).toMatchObject(lost)
  }))

it("only warns of a finished run's lost values, and names the run in the log", () =>
  simulate({ scripts }, async (cluster) => {
    await cluster.admin('POST /servers', { name: 's', command: 'notes' })
    await cluster.serverWhen('s', ({ isServing }) => isServing)
    await cluster.admin('PUT /workflows/large', { steps: { read: { tool: 's__read' } } })
    const { id } = await cluster.admin('POST /workflows/large/runs?wait=true', {
      inputs: { text: 'x'.repeat(500_000) },
    })
    await cluster.time.sleep(5000)
    for (const machine of cluster.machines) machine.kill()
    for (const machine of cluster.machines) for (const file of filesOf(machine)) machine.disk.system.remove(file)
    await cluster.start()
    await cluster.time.sleep(90_000)
    const warning = { severity: 'warning', message: expect.stringContaining('No volume is affected') }
    for (const verdict of await verdicts(cluster))
      expect(verdict).toMatchObject({ state: 'healthy', problems: [warning, warning, warning] })
    expect((await cluster.admin('GET /status')).alerts).toContainEqual(
      expect.objectContaining({ rule: 'data_at_risk' }),
    )
    const logged = cluster.lines.filter(({ node, event }) => node === 'n1' && event === 'stored-data-lost')
    expect(logged).toMatchObject([{ fields: { folder: expect.stringContaining(id) } }])
    await cluster.admin(`DELETE /runs/${id}`)
    await cluster.time.sleep(3000)
    for (const verdict of await verdicts(cluster)) expect(verdict).toMatchObject({ state: 'healthy', problems: [] })
  }))

it('does not call data lost while a node that may have it is down', () =>
  simulate({ scripts }, async (cluster) => {
    await storeNote(cluster)
    const [keeper, ...others] = cluster.machines
    keeper.kill()
    for (const machine of others) for (const file of filesOf(machine)) machine.disk.system.remove(file)
    await cluster.time.sleep(10_000)
    expect(await call(cluster, 'read')).toBeUndefined()
    await cluster.time.sleep(10_000)
    const { verdict } = await cluster.admin('GET /status')
    expect(verdict.problems.filter(({ message }) => message.includes('on any node'))).toEqual([])
    await keeper.start()
    await cluster.waitFor('the note', async () => (await call(cluster, 'read')) === 'mine')
  }))
