import { expect, it } from 'vitest'
import { runAsTask } from '../../../../../src/mcp/upstream/eras/required-tasks.ts'
import { OperatingError } from '../../../../../src/model/operating-error.ts'

const lost = new OperatingError('server-unavailable', 'gone', { retry: 'elsewhere' })
const created = { kind: 'result', result: '{"task":{"taskId":"t"}}' }

it.each([
  ['a refusal of the call itself', [{ kind: 'not-sent', error: lost }], 'not-sent', []],
  ['a result without a task', [{ kind: 'result', result: '{"content":[]}' }], 'result', []],
  ['a failed task', [created, { kind: 'error', error: '{}' }], 'error', ['tasks/result']],
  ['a cancellation', [created, { kind: 'cancelled' }], 'cancelled', ['tasks/result', 'tasks/cancel']],
  [
    'a server lost after the start',
    [created, { kind: 'not-sent', error: lost }],
    'unknown',
    ['tasks/result', 'tasks/cancel'],
  ],
])('handles %s', async (_, outcomes, kind, followUps) => {
  const methods = []
  const perform = async ({ method }) => outcomes[methods.push(method) - 1] ?? created
  const call = { server: 's', method: 'tools/call', params: '{"name":"t"}' }
  expect((await runAsTask(perform, call, {}, new AbortController().signal)).kind).toBe(kind)
  expect(methods).toEqual(['tools/call', ...followUps])
})
