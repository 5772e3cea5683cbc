import { expect, it } from 'vitest'
import { toJsonText } from '../../../../../src/std/json/json-text.ts'
import type { AnsweredCall } from '../../../../../src/mcp/upstream/connection/requests.ts'
import { TaskOwners } from '../../../../../src/mcp/upstream/connection/task-owners.ts'
import type { SessionId } from '../../../../../src/model/ids.ts'

const [a, b] = ['a', 'b'] as [SessionId, SessionId]

function begun(id: number, session: SessionId, taskId: string): AnsweredCall {
  const origin = { session, requestId: toJsonText(id), isKept: false, isContinued: false }
  return {
    id,
    party: { origin, listener: { onEvent: () => undefined, hasCaller: true } },
    token: null,
    result: toJsonText({ task: { taskId } }),
  }
}

it.each(['short', 'x'.repeat(100_000)])('a task belongs to its session, however long its id is', (taskId) => {
  const owners = new TaskOwners(10)
  owners.answered(begun(1, a, taskId))
  expect([owners.isForeign(taskId, a), owners.isForeign(taskId, b), owners.isForeign(`${taskId}y`, b)]).toEqual([
    false,
    true,
    false,
  ])
  const list = toJsonText({ tasks: [{ taskId: 'other' }, { taskId }] })
  expect(owners.withoutForeign(list, a)).toBe(list)
  expect(owners.withoutForeign(list, b)).toBe('{"tasks":[{"taskId":"other"}]}')
  owners.sessionsEnded(new Set([a]))
  expect(owners.isKnown(taskId)).toBe(false)
})
