import { describe, expect, it } from 'vitest'
import { acceptsCalls, refusalOf, sleepingReason } from '../../src/model/replica.ts'

describe('whether a replica accepts calls', () => {
  it.each([
    ['ready', '', 'serving', null],
    ['ready', sleepingReason, 'serving', null],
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
