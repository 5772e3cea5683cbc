/** An upload with installed dependencies on four nodes, of which the last needs a build of its own. */
import { expect, it, vi } from 'vitest'
import { archiveOf } from '../../doubles/memory-packages.ts'
import { seedsOf } from '../../seeds.ts'
import { onFourNodes } from './four-nodes.ts'

vi.setConfig({ testTimeout: 600_000 })

it('exports that a server has declined the install, so that apply gives the same server', () =>
  onFourNodes(1, async ({ cluster }) => {
    const headers = { 'content-type': 'application/octet-stream' }
    const { digest } = await cluster.admin('POST /packages', archiveOf({ release: '1' }), { headers })
    const definition = { command: 'uv', args: ['run', 'app'], disabled: true, package: { upload: digest } }
    await cluster.admin('POST /servers', { name: 's', ...definition })
    const { entry } = await cluster.admin('GET /servers/s/entry')
    expect(await cluster.admin('PUT /servers/s', { entry })).toMatchObject({ action: 'none' })
    await cluster.admin('PUT /servers/copy', { entry })
    expect((await cluster.admin('GET /servers/copy')).definition.package).toEqual({ upload: digest })

    await cluster.admin('PUT /servers/new', { entry: { ...definition, package: { upload: digest, install: true } } })
    const changed = await cluster.admin('PUT /servers/new', { entry: { ...definition, args: ['run', './app.sh'] } })
    expect(changed.defaults.join()).toContain('no longer has its dependencies installed once')
  }))

it('installs nothing for a request that does not ask for it, as one of an older CLI', () =>
  onFourNodes(1, async ({ cluster }) => {
    const headers = { 'content-type': 'application/octet-stream' }
    const { digest } = await cluster.admin('POST /packages', archiveOf({ release: '1' }), { headers })
    const entry = { command: 'uv', args: ['run', 'app'], package: { upload: digest } }
    const added = await cluster.admin('POST /servers', { name: 'posted', state: 'unknown', ...entry })
    const put = await cluster.admin('PUT /servers/put', { entry })
    for (const { defaults } of [added, put])
      expect(defaults.join()).toMatch(/runs uv on each node.*set package.install/)
    for (const name of ['posted', 'put'])
      expect((await cluster.admin(`GET /servers/${name}`)).definition.package).toEqual({ upload: digest })
  }))

it.each(seedsOf(2))('runs each version with its own dependencies on every node: seed %i', (seed) =>
  onFourNodes(seed, async (world) => {
    const { cluster, entry } = world
    const index = Object.assign(cluster.registry, { latest: 1 })
    cluster.machine('n4').kind = 'arm'
    const headers = { 'content-type': 'application/octet-stream' }
    const upload = async (release: number, needs: string) => {
      const archive = archiveOf({ release: String(release), needs })
      return (await cluster.admin('POST /packages', archive, { headers })).digest
    }
    const fileOf = ({ machine, link }, name: string) =>
      String(machine.disk.system.get(`${link.package.directory}/${name}`).content)
    /** The dependencies that each release of the code must have. */
    const expected = new Map([[1, 1]])
    world.always(() => {
      for (const process of world.serving()) {
        const found = [Number(fileOf(process, 'dependencies')), fileOf(process, 'kind')]
        expect(found).toEqual([expected.get(Number(process.packageRelease)), process.machine.kind])
      }
    })
    const runs = async (release: number) => {
      await cluster.time.sleep(3000)
      const isEverywhere = () =>
        world.serving().filter(({ packageRelease }) => packageRelease === String(release)).length === 4
      await cluster.waitFor(`release ${release}`, () => entry().rollout?.status !== 'running' && isEverywhere())
    }
    const definition = { name: 's', command: 'node', args: ['main.js'], rollout: { healthyMs: 200 } }
    await cluster.admin('POST /servers', {
      ...definition,
      package: { upload: await upload(1, 'lock-1'), install: true },
    })
    await runs(1)

    const needsOf = new Map([[1, 'lock-1']])
    let current = 1
    let previous = { release: 1, version: 1 }
    const events = ['code', 'failed lock', 'code', 'lock', 'rollback', 'restart']
    for (let release = 2; release < 12; release += 1) {
      const event = events[release - 2] ?? events[cluster.random.below(events.length)]
      const isLock = event.endsWith('lock')
      const attempts = index.resolved.length
      const before = { release: current, version: entry().version }
      Object.assign(index, { latest: release, isUp: event === 'lock' })
      needsOf.set(release, isLock ? `lock-${release}` : needsOf.get(current))
      if (event !== 'failed lock') expected.set(release, isLock ? release : expected.get(current))
      if (event === 'restart') await world.request('POST /servers/s/restart')
      else if (event === 'rollback') await world.request('POST /servers/s/rollback', { version: previous.version })
      else await world.update({ package: { upload: await upload(release, needsOf.get(release)) } })
      if (event !== 'restart' && event !== 'failed lock')
        [current, previous] = [event === 'rollback' ? previous.release : release, before]
      await runs(current)
      expect(index.resolved.length > attempts, event).toBe(isLock)
    }
  }),
)

it('warns while only one node can run it', () =>
  onFourNodes(1, async ({ cluster }) => {
    const kinds = ['n1', 'n2', 'n3', 'n4']
    for (const id of kinds) cluster.machine(id).kind = id
    for (const kind of kinds.slice(1)) cluster.registry.broken.add(`1/${kind}`)
    cluster.registry.latest = 1
    const headers = { 'content-type': 'application/octet-stream' }
    const { digest } = await cluster.admin('POST /packages', archiveOf({ release: '1', needs: 'lock' }), { headers })
    const definition = { name: 's', command: 'node', args: ['main.js'], package: { upload: digest, install: true } }
    await cluster.admin('POST /servers', definition)
    const warnings = async () => (await cluster.admin('GET /servers/s')).warnings.join()
    await cluster.time.sleep(120_000)
    expect(await warnings()).toMatch(/it cannot fail over, because only n1 can run it; n2 cannot install/)
    cluster.registry.broken.delete('1/n2')
    await cluster.time.sleep(180_000)
    expect(await warnings()).not.toContain('fail over')
  }))
