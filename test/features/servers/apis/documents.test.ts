/** Which stored operation tables stay, and which of their tools may be repeated. */
import { expect, it } from 'vitest'
import { ApiDocuments } from '../../../../src/features/servers/apis/documents.ts'
import { policiesWithReads } from '../../../../src/features/servers/apis/read-only.ts'
import { apisState } from '../../../../src/features/servers/apis/state.ts'
import { memoryState } from '../../../doubles/memory-state.ts'

const holding = (digest) => ({ policy: { name: 's', tools: {}, api: { digest, openapi: 'url', writingTools: [] } } })
const record = (digest, rest = {}) => ({ digest, bytes: 1, reads: [], source: null, ...rest })

it('discards only old tables that no version of a server names', async () => {
  const state = memoryState(apisState)
  for (const digest of ['current', 'earlier', 'removed', 'removed-earlier', 'unused', 'recent'])
    state.apply('store', record(digest))
  state.apply('store', record('filed', { source: { key: 's/url', restartedAt: 0 } }))
  state.apply('store', record('unfiled', { source: { key: 'gone/url', restartedAt: 0 } }))
  state.apply('store', record('recent'), 7_200_000)
  const rows = {
    registered: holding('current'),
    versions: { registration: holding('earlier') },
    removed: { registered: holding('removed'), versions: [{ registration: holding('removed-earlier') }] },
    declared: [{ declaration: holding(null) }],
  }
  const servers = Object.fromEntries(Object.entries(rows).map(([name, row]) => [name, { values: () => [row] }]))
  const documents = new ApiDocuments({ state: state.handle, registry: { state: { tables: servers } } })
  // A source goes first, and its table in the next pass.
  await documents.discardUnused()
  await documents.discardUnused()
  expect(state.tables.blobs.keys().join(' ').replaceAll('apis/', '')).toBe(
    'current earlier filed recent removed removed-earlier',
  )
})

it("gives all nodes the first reading of a file's document, until a restart", () => {
  const state = memoryState(apisState)
  const read = (digest, restartedAt) => state.apply('store', record(digest, { source: { key: 's/url', restartedAt } }))
  expect([read('a', 0), read('b', 0), read('c', 7), read('d', 0)]).toEqual(['a', 'a', 'c', 'c'])
})

it('counts a tool as read-only during an update only if it is a GET in both versions', () => {
  const state = memoryState(apisState)
  state.apply('store', record('old', { reads: ['a', 'b'] }))
  state.apply('store', record('new', { reads: ['b', 'c'] }))
  const entry = { ...holding('old'), update: { previous: holding('old'), next: holding('new') } }
  expect(Object.keys(policiesWithReads({ entries: new Map([['s', entry]]) }, state.handle)('s').tools)).toEqual(['b'])
})
