import { expect, it } from 'vitest'
import { asJsonText, toJsonText } from '../../../../../src/std/json/json-text.ts'
import { ClientTasks } from '../../../../../src/mcp/upstream/connection/client-tasks.ts'
import type { Requester } from '../../../../../src/mcp/upstream/connection/server-requests.ts'
import type { ServerRequestId, SessionId } from '../../../../../src/model/ids.ts'

const [a, b] = ['a' as SessionId, 'b' as SessionId]

function make() {
  let now = 0
  const tasks = new ClientTasks({ clock: { monotonic: () => now }, max: 3, keptMs: 1000 })
  const connect = (): Requester & { readonly delivered: string[] } => {
    const delivered: string[] = []
    return { open: new Map(), delivered, answer: () => undefined, notify: (text) => void delivered.push(text) }
  }
  let serverRequests = 0
  return {
    tasks,
    connect,
    wait: (ms: number) => (now += ms),
    begin: (
      requester: Requester,
      session: SessionId,
      taskId: unknown,
      serverToken = asJsonText('1'),
    ): ServerRequestId => {
      const id = `q${(serverRequests += 1)}` as ServerRequestId
      tasks.answered(id, { requester, session, serverToken }, toJsonText({ task: { taskId } }))
      return id
    },
    /** Sends a task status and returns how many messages reach the connection. */
    statusesDelivered: (
      { delivered }: { readonly delivered: string[] },
      session: SessionId,
      taskId: string,
    ): number => {
      const before = delivered.length
      tasks.forwardStatus(session, toJsonText({ taskId }))
      return delivered.length - before
    },
  }
}

it('a client task is forgotten when its session or connection ends, and when it expires', () => {
  const { tasks, connect, begin, statusesDelivered, wait } = make()
  const [one, two] = [connect(), connect()]
  const serverRequest = begin(one, a, '1')
  begin(two, a, '2')
  begin(two, b, '1')
  expect([statusesDelivered(one, a, '1'), statusesDelivered(two, a, '2'), statusesDelivered(two, b, '1')]).toEqual([
    1, 1, 1,
  ])
  tasks.lost(one)
  expect([statusesDelivered(one, a, '1'), tasks.get(serverRequest), statusesDelivered(two, a, '2')]).toEqual([
    0,
    undefined,
    1,
  ])
  tasks.sessionsEnded(new Set([a]))
  expect([statusesDelivered(two, a, '2'), statusesDelivered(two, b, '1')]).toEqual([0, 1])
  wait(1000)
  expect(statusesDelivered(two, b, '1')).toBe(0)
})

it('the oldest client task is evicted at the limit, and tasks with invalid or huge ids are not tracked', () => {
  const { tasks, connect, begin, statusesDelivered } = make()
  const one = connect()
  const odd = [begin(one, a, 7), begin(one, a, 'x'.repeat(2000)), begin(one, a, 'y', toJsonText('t'.repeat(2000)))]
  expect(odd.map((id) => tasks.get(id))).toEqual([undefined, undefined, undefined])
  for (const id of ['1', '2', '3', '4']) begin(one, a, id)
  expect(['1', '2', '3', '4'].map((id) => statusesDelivered(one, a, id))).toEqual([0, 1, 1, 1])
})

it('a reused task id refers to the newer task', () => {
  const { connect, begin, statusesDelivered } = make()
  const [one, two] = [connect(), connect()]
  begin(one, a, '1')
  begin(two, a, '1')
  expect([statusesDelivered(two, a, '1'), one.delivered.length]).toEqual([1, 0])
})
