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
const one = { placement: { replicas: 1 } }
const spread = { placement: { replicas: 1, users: 'spread' } }

it.each([
  ['stateless', { isolation: 'shared', ...one }],
  ['stateful', { isolation: 'principal', lostState: 'fail', ...spread }],
  ['unknown', { isolation: 'principal', lostState: 'notify', ...spread }],
])('lets the answer %s decide', (state, keys) => {
  expect(keysOf(command, state)).toEqual(keys)
  expect(keysOf({ transport: command }, state)).toEqual(keys)
  expect(keysOf({ url: 'u' }, state)).toEqual({})
})

it.each([
  [command, { authentication: false }, one],
  [{ ...command, volume: true }, {}, one],
  [{ ...command, placement: { exclusive: true } }, {}, { placement: { exclusive: true, replicas: 1 } }],
])('keeps the released defaults for %j with %j', (entry, facts, keys) => {
  expect(keysOf(entry, 'unknown', facts)).toEqual(keys)
})

it.each([
  [{ isolation: 'shared' }, one],
  [{ isolation: 'principal' }, spread],
  [{ lostState: 'fail', placement: { replicas: 2 } }, { isolation: 'principal' }],
  [{ lostState: 'fail', placement: { replicas: null } }, { isolation: 'principal' }],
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
