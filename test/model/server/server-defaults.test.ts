import { expect, it } from 'vitest'
import { withKeptDefaults } from '../../../src/model/server/kept-defaults.ts'
import { newServerDefaults } from '../../../src/model/server/server-defaults.ts'

const allKeysOf = (entry, state = 'unknown', facts = {}) =>
  newServerDefaults(entry, state, { authentication: true, ...facts }).keys

/** The keys that decide which processes run. */
function keysOf(...given) {
  const { timeoutMaxMs: _timeout, questions: _questions, ...keys } = allKeysOf(...given)
  return keys
}

const command = { command: 'c' }
const team = { home: true, exclude: ['.cache'], bytesMax: '1GiB' }
const personal = { volume: { ...team, per: 'principal' }, isolation: 'principal', lostState: 'notify' }
const one = { placement: { replicas: 1 } }
const spread = { placement: { replicas: 1, users: 'spread' } }

it.each([
  ['stateless', { isolation: 'shared', ...one }],
  ['stateful', { ...personal, lostState: 'fail', ...spread }],
  ['unknown', { ...personal, ...spread }],
])('lets the answer %s decide', (state, keys) => {
  expect(keysOf(command, state)).toEqual(keys)
  expect(keysOf({ transport: command }, state)).toEqual(keys)
  expect(keysOf({ url: 'u' }, state)).toEqual(state === 'stateless' ? {} : { lostState: 'notify' })
})

it.each([
  [command, { authentication: false }, { ...personal, ...one }],
  [{ ...command, volume: true }, {}, one],
  [{ ...command, placement: { exclusive: true } }, {}, { volume: team, placement: { exclusive: true, replicas: 1 } }],
  [{ ...command, placement: { exclusive: true, replicas: 2 } }, {}, {}],
  [{ ...command, volume: false }, {}, { isolation: 'principal', lostState: 'notify', ...spread }],
  [{ ...command, env: { HOME: '/h' } }, {}, { ...personal, volume: { bytesMax: '1GiB', per: 'principal' }, ...spread }],
])('chooses the files for %j with %j', (entry, facts, keys) => {
  expect(keysOf(entry, 'unknown', facts)).toEqual(keys)
})

it.each([
  [{ isolation: 'shared' }, one],
  [{ isolation: 'principal' }, spread],
  [
    { lostState: 'fail', placement: { replicas: 2 } },
    { isolation: 'principal', volume: personal.volume },
  ],
  [
    { lostState: 'fail', placement: { replicas: null } },
    { isolation: 'principal', volume: personal.volume },
  ],
  [{ isolation: 'principal', placement: { users: 'replicas' } }, { placement: { users: 'replicas', replicas: 1 } }],
])('overrides no choice of %j', (entry, keys) => {
  expect(keysOf({ ...command, ...entry })).toEqual(keys)
})

it.each([
  [{ sandbox: { read: ['/srv'] } }, undefined],
  [{ sandbox: { write: ['/srv'] } }, undefined],
  [{ placement: { resources: { gpu: 1 } } }, undefined],
  [{ sandbox: { read: [], allowHosts: ['example.org'] } }, 'spread'],
  [{ sandbox: { read: ['/srv'] }, placement: { users: 'spread' } }, 'spread'],
])('spreads users only where every node is alike: %j', (entry, users) => {
  expect(keysOf({ ...command, ...entry }).placement.users).toBe(users)
})

it.each([
  [{}, true],
  [{ volume: true }, false],
  [{ placement: { exclusive: true } }, false],
])('advises more replicas of %j only if it may have them', (keys, isAdvised) => {
  const { notes } = newServerDefaults({ command: 'notes', ...keys }, 'stateless', {
    authentication: false,
  })
  expect(notes.some((note) => note.includes('--replicas'))).toBe(isAdvised)
})

it.each([
  [command, true],
  [{ ...command, volume: true }, true],
  [{ ...command, volume: { per: 'principal' }, isolation: 'principal' }, true],
  [{ ...command, isolation: 'shared' }, undefined],
  [{ ...command, questions: false }, undefined],
  [{ url: 'u' }, undefined],
])('gives %j questions: %s', (entry, questions) => {
  for (const state of ['stateless', 'stateful', 'unknown']) expect(allKeysOf(entry, state).questions).toBe(questions)
})

it.each([
  [{ ...command, questions: true }, {}, true],
  [{ ...command, questions: true, isolation: 'shared' }, { isolation: 'shared' }, true],
  [{ ...command, questions: true, isolation: 'principal' }, { isolation: 'shared' }, true],
  [{ ...command, questions: false }, {}, false],
  [{ ...command, questions: true }, { questions: false }, false],
  [command, {}, undefined],
  [{ url: 'u' }, {}, true],
])('replaces %j by a command with %j, and leaves questions: %s', (stored, keys, questions) => {
  const replacement = { entry: { ...command, ...keys }, stored, state: undefined }
  expect(withKeptDefaults(replacement, { authentication: true }).questions).toBe(questions)
})

const writing = { ...command, sandbox: { write: ['/srv'] } }

it.each([
  [{}, { replicas: 1, where: { node: 'n1' } }],
  [{ where: { disk: 'nfs' } }, { replicas: 1, where: { disk: 'nfs' } }],
  [{ users: 'spread' }, { replicas: 1, users: 'spread' }],
  [{ replicas: 3 }, undefined],
])('keeps a server with a host folder on one node, unless its placement is chosen: %j', (placement, expected) => {
  expect(keysOf({ ...writing, placement }, 'unknown', { node: 'n1' }).placement).toEqual(expected)
})

const onNode = (node) => ({ ...writing, placement: { replicas: 1, where: { node } } })

it.each([
  [onNode('n2'), writing, { node: 'n2' }],
  [{ ...command, ...spread }, writing, { node: 'n1' }],
  [{ ...writing, ...one }, writing, undefined],
  [onNode('n2'), command, undefined],
  [onNode('n2'), onNode('n3'), { node: 'n3' }],
])('replaces %j by %j, and leaves it on %j', (stored, entry, where) => {
  const { placement } = withKeptDefaults({ entry, stored, state: undefined }, { authentication: true, node: 'n1' })
  expect([placement.where, where && placement.users]).toEqual([where, undefined])
})

it('never changes a key of the placement that an entry states, and gives the same result a second time', () => {
  const choices = { where: { disk: 'nfs' }, replicas: 2, users: 'spread', exclusive: true, spread: 'zone' }
  const placements = Object.entries(choices).reduce(
    (all, [key, value]) => all.flatMap((each) => [each, { ...each, [key]: value }]),
    [{}],
  )
  const facts = { authentication: true, node: 'n1' }
  for (const base of [command, writing])
    for (const state of [undefined, 'stateless', 'stateful'])
      for (const placement of placements) {
        const entry = { ...base, placement }
        const stored = { ...entry, ...newServerDefaults(entry, state ?? 'unknown', facts).keys }
        expect(stored.placement).toMatchObject(placement)
        expect(withKeptDefaults({ entry, stored, state }, facts)).toEqual(stored)
      }
})

it.each([
  [personal, {}, undefined, personal],
  [personal, {}, 'stateful', { ...personal, lostState: 'fail' }],
  [personal, {}, 'stateless', { isolation: 'shared' }],
  [personal, { isolation: 'session' }, undefined, { isolation: 'session' }],
  [personal, { isolation: 'principal' }, undefined, personal],
  [personal, { volume: true }, undefined, { volume: true }],
  [personal, { volume: false }, undefined, { ...personal, volume: false }],
  [{ volume: team }, {}, undefined, { volume: team }],
  [{ isolation: 'shared' }, {}, undefined, { isolation: 'shared' }],
  [{ isolation: 'shared' }, {}, 'stateful', { ...personal, lostState: 'fail' }],
  [{ isolation: 'principal', lostState: 'fail' }, {}, 'stateful', { isolation: 'principal', lostState: 'fail' }],
  [{}, {}, undefined, {}],
])('replaces a command with %j by one with %j and state %s, and gives it %j', (before, keys, state, expected) => {
  const replacement = { entry: { ...command, ...keys }, stored: { ...command, ...before }, state }
  const { volume, isolation, lostState } = withKeptDefaults(replacement, { authentication: true })
  expect({ volume, isolation, lostState }).toEqual(expected)
})

const guards = { allowCommands: 'sandboxed', allowHosts: [] }
const hiddenHostNotes = (keys) =>
  newServerDefaults({ command: 'db', ...keys }, 'stateless', { authentication: false, guards }).hostNotes.filter(
    (note) => note.includes('--allow-host'),
  )

it.each([
  [{ env: { DATABASE_URI: '${credential:db}' } }, 'env.DATABASE_URI'],
  [{ env: { PGHOST: '${DB}' } }, 'env.PGHOST'],
  [{ env: { MDB_CONNECTION_STRING: '${personal:db}' } }, 'env.MDB_CONNECTION_STRING'],
  [{ env: { DB: '${credential:db-url}' } }, 'env.DB'],
  [{ env: { DB: 'postgres://app:${credential:password}@${credential:where}/app' } }, 'env.DB'],
  [{ args: ['server-postgres', '${credential:db}'] }, 'args'],
  [{ args: ['--dsn', '${credential:db}'] }, 'args'],
])('says that the sandbox does not know the host in %j', (keys, place) => {
  expect(hiddenHostNotes(keys)).toEqual([expect.stringContaining(`in ${place}, because its sandbox does not know`)])
})

it.each([
  { env: { API_TOKEN: '${credential:token}' } },
  { env: { DATABASE_URL: 'postgres://app:${credential:password}@db.example.org/app' } },
  { env: { API_URL: 'https://api.example.org?key=${credential:key}' } },
  { env: { DATABASE_URL: 'sqlite:///${QUORATE_VOLUME}/app.db' } },
  { env: { UV_INDEX_URL: '${credential:index}' } },
  { args: ['--api-key', '${credential:a}'] },
  { env: { DATABASE_URL: '${credential:db}' }, sandbox: { allowHosts: ['db.example.org:5432'] } },
  { env: { DATABASE_URL: '${credential:db}' }, sandbox: false },
])('sees no unknown host in %j', (keys) => expect(hiddenHostNotes(keys)).toEqual([]))
