import { expect, it } from 'vitest'
import { failureToleranceOf } from '../../../../src/cluster/autopilot/failure-tolerance.ts'

// Each letter is a node. A fault is a pair and its relay, if it has one.
it.each([
  ['whole links', 'abc', 'abc', [], '', 1],
  ['one relay among three', 'abc', 'abc', ['bca'], '', 0],
  ['a learner that could relay too', 'abc', 'abcx', ['bca'], '', 1],
  ['a learner with relays off', 'abc', 'abcx', ['bca'], 'x', 0],
  ['a learner that reaches only one end', 'abc', 'abcx', ['bca', 'cxa'], '', 0],
  ['a pair that finds no relay', 'abc', 'abcx', ['bc'], '', 0],
  ['a fault of a learner alone', 'abc', 'abcx', ['cxa'], '', 1],
  ['a learner that carries every link', 'abc', 'abcx', ['abx', 'acx', 'bcx'], '', 0],
  ['one fault among five', 'abcde', 'abcde', ['bca'], '', 2],
  ['the same with a dead voter', 'abcde', 'abcd', ['bca'], '', 1],
  ['a ring', 'abcde', 'abcde', ['acb', 'bdc', 'ced', 'ade', 'bea'], '', 1],
  ['two halves with a bridge', 'abcde', 'abcde', ['adc', 'aec', 'bdc', 'bec'], '', 0],
])('counts the failures that the quorum survives with %s', (_, voters, healthy, broken, off, tolerance) => {
  const faults = broken.map(([from, to, relay = null]) => ({ from, to, relay, port: 'raft' }))
  const links = { faults, usesRelays: (node) => !off.includes(node) }
  expect(failureToleranceOf(voters.split(''), healthy.split(''), links)).toBe(tolerance)
})
