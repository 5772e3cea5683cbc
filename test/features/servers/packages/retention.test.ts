import { expect, it } from 'vitest'
import { garbageOf } from '../../../../src/features/servers/packages/core/retention.ts'
import { fileReference } from '../../../../src/features/servers/registry/core/package-status.ts'
import { packagesState } from '../../../../src/features/servers/registry/state/packages.ts'
import { memoryState } from '../../../doubles/memory-state.ts'

function withState() {
  const state = memoryState(packagesState)
  const { tables } = state
  const apply = (name, input) => state.apply(name, input)
  const claim = (job: string, replaces = null) => apply('claim', { job, node: 'n1', generation: 1, replaces })
  const finish = (job: string, attempt) => {
    const installed = { lock: { key: `package-${job}/lock`, bytes: 1 }, builds: {} }
    return apply('finish', { job, attempt, outcome: { kind: 'installed', package: installed } })
  }
  const collect = (uses: object) => {
    const nothing = { references: [], uploads: new Set(), current() {}, isDeclared: () => false, isMember: () => true }
    const garbage = garbageOf(tables, { ...nothing, isUnusedFor: () => false, ...uses })
    if (garbage !== null) apply('collect', garbage)
    return [...tables.packages.keys(), ...tables.uploads.keys()]
  }
  return { apply, tables, claim, finish, collect, install: (job: string) => finish(job, claim(job)) }
}

const ofFile = (recipe: string) => fileReference('my-server', { recipe }).request

it('takes the result only of the latest claim, and only once', () => {
  const { claim, finish } = withState()
  const first = claim('r')
  expect(claim('r')).toBeNull()
  const second = claim('r', first)
  expect([finish('r', first), finish('r', second), finish('r', second), claim('r')]).toEqual([
    'fenced',
    'done',
    'fenced',
    null,
  ])
})

it("keeps a file's three earlier packages, and all of them for a while after nobody declares the server", () => {
  const { install, collect, tables } = withState()
  const requests = ['e', 'd', 'c', 'b', 'a'].map(ofFile)
  for (const request of requests) install(request)
  expect(collect({})).toHaveLength(5)
  expect(collect({ references: [{ request: ofFile('a') }], isDeclared: () => true })).toEqual(requests.slice(1).sort())
  expect([collect({ isUnusedFor: () => true }), tables.blobs.size]).toEqual([[], 0])
})

it("moves a file's request to a newer package, and keeps the one that its nodes may still run", () => {
  const { apply, install, collect, tables } = withState()
  const request = ofFile('a')
  install(request)
  for (const id of ['second', 'third']) {
    apply('refresh', { server: 'my-server', id, of: request, revision: 0, by: null })
    install(id)
  }
  expect(tables.resolutions.get(request).package).toBe('third')
  expect(collect({ references: [{ request }], current: () => ({ revision: 0, request }) })).toEqual(['second', 'third'])
})

it('keeps an upload that an entry names, and another one for a while', () => {
  const { apply, collect } = withState()
  for (const digest of ['named', 'unnamed']) apply('addUpload', { digest, bytes: 1 })
  const uploads = new Set(['named'])
  expect(collect({ uploads })).toEqual(['named', 'unnamed'])
  expect(collect({ uploads, isUnusedFor: () => true })).toEqual(['named'])
})
