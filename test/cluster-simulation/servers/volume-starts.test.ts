/** What a process writes before it is ready, and what a cancelled call writes, in a shared volume and in a user's. */
import { describe, expect, it } from 'vitest'
import { abandonedMs } from '../../../src/features/servers/volumes/session.ts'
import { seedsOf } from '../../seeds.ts'
import { adminKey, simulate } from '../world/cluster.ts'

function scenario(entry, play, options = {}) {
  const seen = { starts: 0, requests: [] }
  const scripts = {
    async notes(process) {
      const { files, link } = process
      seen.starts += 1
      if (link.env.START_MS) await process.sleep(Number(link.env.START_MS))
      // The process that only lists the tools of user volumes has no notes, so a rollout does not notice the fault.
      if (link.env.CONVERTS_MS && files.read('notes') !== null) {
        files.write('notes', 'half converted')
        await process.sleep(Number(link.env.CONVERTS_MS))
        throw new Error('cannot convert the notes')
      }
      const tools = {
        save: ({ text }) => (files.write('notes', text), text),
        read: () => files.read('notes') ?? '',
        hang: (_input, _params, request) => (seen.requests.push(request), new Promise(() => undefined)),
      }
      return { tools }
    },
  }
  return simulate({ scripts, ...options }, async (cluster) => {
    await cluster.admin('POST /servers', { name: 's', command: 'notes', rollout: { healthyMs: 200 }, ...entry })
    await cluster.serverWhen('s', ({ isServing }) => isServing)
    async function call(tool, input = {}, more = {}) {
      const { body } = await cluster.send(adminKey, `POST /tools/s__${tool}/call`, { arguments: input, ...more })
      return body.result?.content[0].text ?? body.error.code
    }
    await play({ cluster, call, seen })
  })
}

describe.each([
  ['a shared volume', { volume: true }],
  ["a user's volume", { isolation: 'principal', lostState: 'notify', volume: { per: 'principal' } }],
])('%s', (_, entry) => {
  it.each(seedsOf(3))('is as before after a version that fails in its start (seed %i)', (seed) =>
    scenario(
      entry,
      async ({ cluster, call }) => {
        const { random, time } = cluster
        expect(await call('save', { text: 'mine' })).toBe('mine')
        // The longer starts outlast a periodic checkpoint.
        const convertsMs = [10, 7000, 12_000][seed % 3]
        await cluster.admin('PATCH /servers/s', { env: { CONVERTS_MS: String(convertsMs) } })
        await time.sleep(3000)
        const reading = call('read')
        await time.sleep(random.below(convertsMs))
        if (random.below(2) === 0) {
          for (const machine of cluster.machines) machine.kill()
          await cluster.start()
        } else await reading
        void reading.catch(() => undefined)
        await cluster.serverWhen('s', ({ updating }) => !updating)
        await cluster.admin('PATCH /servers/s', { env: { CONVERTS_MS: null } })
        await cluster.serverWhen('s', ({ updating, isServing }) => isServing && !updating)
        expect(await call('read')).toBe('mine')
      },
      { seed },
    ),
  )

  it('tells the server of a call that has timed out, keeps its process, and stores the next call', () =>
    scenario(entry, async ({ cluster, call, seen }) => {
      await call('save', { text: 'first' })
      const { starts } = seen
      expect(await call('hang', {}, { timeoutMs: 1000 })).toBe('outcome-unknown')
      const since = cluster.time.elapsed
      expect(await call('save', { text: 'second' }, { timeoutMs: 1000 })).toBe('second')
      expect(cluster.time.elapsed - since).toBeLessThan(abandonedMs + 1000)
      await cluster.time.sleep(600_000)
      expect([seen.requests.map(({ isCancelled }) => isCancelled), seen.starts]).toEqual([[true], starts])
    }))

  it('does not store a file that a cancelled call may still be writing when the server is stopped', () =>
    scenario(entry, async ({ cluster, call }) => {
      await call('save', { text: 'mine' })
      const { files } = cluster.processesOf('s').find((process) => process.files.read('notes') === 'mine')
      const hanging = call('hang', {}, { timeoutMs: 1000 })
      await cluster.time.sleep(500)
      files.write('notes', 'torn')
      await hanging
      await cluster.admin('POST /servers/s/restart', {})
      await cluster.time.sleep(60_000)
      expect(await call('read')).toBe('mine')
    }))
})

it("holds a user's calls while a new version is tested with their volume, and starts it only once for them", () =>
  scenario(
    { isolation: 'principal', lostState: 'notify', volume: { per: 'principal' }, placement: { replicas: 1 } },
    async ({ cluster, call, seen }) => {
      await call('save', { text: 'mine' })
      const { starts } = seen
      await cluster.admin('PATCH /servers/s', { env: { START_MS: '2000' } })
      // Once the node's own process has started, the next start is the user's.
      while (seen.starts < starts + 2) await cluster.time.sleep(50)
      expect(await call('read')).toBe('mine')
      const { rollout } = await cluster.serverWhen('s', ({ updating }) => !updating)
      expect([rollout.status, await call('read'), seen.starts - starts]).toEqual(['complete', 'mine', 2])
    },
  ))
