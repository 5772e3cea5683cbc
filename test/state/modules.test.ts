import { describe, expect, it } from 'vitest'
import { ClusterSecret } from '../../src/net/identity/secret.ts'
import { defineModule, table } from '../../src/state/machine/module.ts'
import { OrderedSet } from '../../src/state/machine/ordered-set.ts'
import { Sealer } from '../../src/state/sealer.ts'
import { memoryState } from '../doubles/memory-state.ts'

const jobs = defineModule({
  name: 'jobs',
  level: 2,
  tables: {
    jobs: table<{ note?: unknown; revision: number }>(),
    leases: table<number>({ expiresAt: (until) => until }),
  },
  commands: {
    put({ tables, index }, input: { id: string; note?: unknown }) {
      tables.jobs.set(input.id, { note: input.note, revision: index })
      return { revision: index }
    },
    annotate({ tables }, id: string) {
      tables.jobs.set(id, { ...tables.jobs.get(id), note: 'late', revision: 0 })
    },
    lease: ({ tables, time }, id: string) => tables.leases.set(id, time + 100),
    crash({ tables }) {
      tables.jobs.clear()
      tables.jobs.set('half', { revision: 0 })
      throw new Error('bug')
    },
  },
  onRestore: ({ tables }) => tables.leases.clear(),
})

describe('state modules', () => {
  it('applies a repeated proposal once, also after a snapshot', async () => {
    const state = memoryState(jobs)
    const put = (id: string) => state.handle.propose('put', { id }, { idempotencyKey: 'any text' })
    const { revision } = await put('a')
    state.reload()
    expect(await put('a')).toEqual({ revision })
    await expect(put('b')).rejects.toMatchObject({ code: 'bad-request' })
    expect(state.tables.jobs.entries()).toStrictEqual([['a', { revision }]])
  })

  it('reaches the same digest with and without a snapshot in between', () => {
    const digest = (reloads: boolean, note: unknown) => {
      const state = memoryState(jobs)
      state.apply('put', { id: '\ud800\n' })
      state.apply('put', { id: '__proto__', note })
      if (reloads) state.reload()
      state.apply('annotate', '\ud800\n')
      return state.digest()
    }
    const note: unknown = JSON.parse('{"__proto__":{"a":1},"b":"\\udc00"}')
    expect(digest(true, note)).toBe(digest(false, note))
    expect(digest(false, 1)).not.toBe(digest(false, 2))
  })

  it('expires records by log time and reports every change', () => {
    const state = memoryState(jobs)
    const seen: unknown[] = []
    state.apply('lease', 'a', 0)
    state.apply('lease', 'b', 0)
    state.handle.watch(({ keys, restored }) => seen.push([restored, ...keys.leases]))
    state.apply('lease', 'a', 50)
    state.reload()
    state.advanceTo(99)
    state.advanceTo(100)
    expect(state.tables.leases.keys()).toEqual(['a'])
    expect(seen).toEqual([
      [false, 'a'],
      [true, 'a', 'b'],
      [false, 'b'],
    ])
  })

  it('rolls back a command that throws', () => {
    const [state, twin] = [memoryState(jobs), memoryState(jobs)]
    for (const each of [state, twin]) each.apply('put', { id: 'a' })
    expect(() => state.apply('crash', null)).toThrow('bug')
    twin.advanceTo(0)
    expect(state.tables.jobs.keys()).toEqual(['a'])
    expect(state.digest()).toBe(twin.digest())
  })

  it('rejects deeply nested input before proposing it', async () => {
    const note: unknown = JSON.parse('['.repeat(9000) + ']'.repeat(9000))
    await expect(memoryState(jobs).handle.propose('put', { id: 'a', note })).rejects.toMatchObject({
      code: 'too-large',
    })
  })

  it('follows the restore policy', () => {
    const state = memoryState(jobs)
    state.apply('put', { id: 'a' })
    state.apply('lease', 'a')
    state.restoreBackup()
    expect([state.tables.jobs.size, state.tables.leases.size]).toEqual([1, 0])
  })

  it('scans like a sorted array', () => {
    const [set, model] = [new OrderedSet(), new Set<string>()]
    let seed = 1
    const draw = (bound: number) => (seed = (seed * 48_271) % 2_147_483_647) % bound
    for (let step = 0; step < 20_000; step += 1) {
      const key = String(draw(2000))
      for (const each of [set, model]) each[step < 4000 ? 'add' : 'delete'](key)
      if (step % 20 !== 0) continue
      const [prefix, limit, reverse] = [key.slice(0, draw(3)), draw(900), draw(2) === 0]
      const after = draw(2) === 0 ? undefined : String(draw(2000))
      const expected = [...model]
        .filter((each) => each.startsWith(prefix) && (after === undefined || (reverse ? each < after : each > after)))
        .sort()
      expect(set.scan({ prefix, after, limit, reverse })).toEqual(
        (reverse ? expected.toReversed() : expected).slice(0, limit),
      )
    }
  })
})

describe('sealed secrets', () => {
  const [old, next] = [ClusterSecret.from('a'.repeat(32)), ClusterSecret.from('b'.repeat(32))]

  it('agrees on one data key and binds a value to its context', async () => {
    const { keyring } = memoryState(jobs)
    const [one, two] = [new Sealer(keyring, () => [old]), new Sealer(keyring, () => [old])]
    const [first, second] = await Promise.all([one.seal('pässword', 'x'), two.seal('pässword', 'x')])
    expect(first).toBe(second)
    expect(Buffer.from(first.slice(4), 'base64url').includes('ssword')).toBe(false)
    expect(two.open(first, 'x')).toBe('pässword')
    expect(() => two.open(first, 'y')).toThrow('cannot decrypt')
  })

  it('keeps values readable through a rotation of the cluster secret', async () => {
    const { keyring } = memoryState(jobs)
    const under = (secret: ClusterSecret) => new Sealer(keyring, () => [secret])
    const sealed = await under(old).seal('value', 'x')
    expect(() => under(next).open(sealed, 'x')).toThrow('different cluster secret')
    const begin = async (to: ClusterSecret) => {
      await keyring.propose('beginRotation', { from: old.id, key: await under(old).wrapFor(to), force: false })
      return keyring.tables.rotation.get('latest')?.index
    }
    const replaced = await begin(ClusterSecret.from('abandoned'.repeat(4)))
    const latest = await begin(next)
    await keyring.propose('acknowledge', { index: replaced, node: 'n1', state: 'installed' })
    await keyring.propose('completeRotation', replaced)
    expect(keyring.tables.progress.size).toBe(0)
    expect(under(old).open(sealed, 'x')).toBe('value')
    await keyring.propose('completeRotation', latest)
    expect(keyring.tables.wrapped.keys()).toEqual([next.id])
    expect(under(next).open(sealed, 'x')).toBe('value')
    expect(() => under(old).open(sealed, 'x')).toThrow('different cluster secret')
  })
})
