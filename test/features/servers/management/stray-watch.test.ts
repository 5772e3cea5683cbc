import { setImmediate } from 'node:timers/promises'
import { expect, it } from 'vitest'
import { StrayWatch } from '../../../../src/features/servers/management/stray-watch.ts'

it('ends its warning when an update adds the volume, without waiting for the next search', async () => {
  const policy = { name: 's', transport: 'stdio', package: true, isolation: 'principal', placement: { where: {} } }
  const entries = new Map([['s', { name: 's', revision: 1, policy }]])
  let searches = 0
  const parts = {
    registry: { entries },
    replicas: () => new Map([['s', new Map([['n1', {}]])]]),
    volumes: new Map(),
    rpc: { request: async () => ((searches += 1), ['notes.txt']) },
  }
  const watch = new StrayWatch(parts, 'n1', { monotonic: () => 0 })
  async function finding() {
    watch.finding()
    await setImmediate()
    return watch.finding()
  }
  expect((await finding()).message).toMatch(/^Server s has written files on n1/)
  await finding()
  expect(searches).toBe(1)

  const updated = { ...policy, volume: { home: true, per: 'principal' } }
  entries.set('s', { name: 's', revision: 2, policy: updated, update: { previous: { policy } } })
  expect(await finding()).toBeNull()
})
