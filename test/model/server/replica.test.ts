import { describe, expect, it } from 'vitest'
import { acceptsCalls, causeOf, phaseOf, reasonFor, refusalOf } from '../../../src/model/server/replica.ts'

describe('whether a replica accepts calls', () => {
  it.each([
    ['ready', '', 'serving', null],
    ['ready', reasonFor.sleeping, 'serving', null],
    ['ready', 'its health check timed out', 'serving', null],
    ['ready', '', 'draining', null],
    ['ready', '', 'closed', 'its node is drained'],
    ['ready', '', 'unreachable', 'its node is unreachable'],
    ['starting', '', 'serving', 'it is starting'],
    ['failed', 'no such file', 'draining', 'no such file'],
  ] as const)('%s (%s) on a %s node', (status, reason, node, refusal) => {
    expect(refusalOf({ status, reason }, node)).toBe(refusal)
    expect(acceptsCalls({ status, reason }, node)).toBe(refusal === null)
  })
})

// Released nodes write these reasons, so they are spelled out.
it.each([
  ['ready', '', 'serving', null],
  ['ready', 'sleeping', 'sleeping', 'sleeping'],
  ['ready', 'its health check timed out', 'serving', 'unhealthy'],
  ['starting', 'server s is fetching its volume', 'fetching', 'fetching'],
  ['starting', 'server s is starting', 'starting', 'starting'],
  ['failed', 'stopped on this node; waiting for a lease or a replacement', 'failed', 'moved'],
  ['failed', 'sleeping', 'failed', 'failed'],
])('reads the record %s (%s) as %s with the cause %s', (status, reason, phase, cause) => {
  const record = { server: 's', status, reason }
  expect([phaseOf(record), causeOf(record)]).toEqual([phase, cause])
})
