import { describe, expect, it } from 'vitest'
import type { ControlMessage } from '../../../src/mcp/calls/call.ts'
import { ControlRouter, LocalControl } from '../../../src/mcp/calls/control-messages.ts'
import { makeServerRequestIds } from '../../../src/mcp/calls/server-request-ids.ts'
import { asJsonText } from '../../../src/std/json-text.ts'
import type { NodeId, ServerRequestId, SessionId } from '../../../src/model/ids.ts'

const session = 's1' as SessionId
const questionOf = (node: string): ServerRequestId => makeServerRequestIds(node as NodeId, 3)()

/** Who was told, when a client of n1 says something in a cluster of n1, n2 and n.3. */
function toldOf(message: ControlMessage): string[] {
  const told: string[] = []
  const routed = new ControlRouter({
    self: 'n1' as NodeId,
    here: { sendControl: () => told.push('here') },
    links: { sendControl: (node) => told.push(node), broadcastControl: () => told.push('n2', 'n.3') },
  })
  routed.sendControl(session, message)
  return told
}

describe('what a client says', () => {
  it.each<[string, (question: ServerRequestId) => ControlMessage]>([
    ['an answer', (question) => ({ kind: 'answer', serverRequestId: question, result: asJsonText('{}') })],
    ['a refusal', (question) => ({ kind: 'refusal', serverRequestId: question, error: asJsonText('{}') })],
    ['progress', (question) => ({ kind: 'progress', serverRequestId: question, params: asJsonText('{}') })],
  ])('%s goes to the node of its question only', (_, message) => {
    expect(toldOf(message(questionOf('n1')))).toEqual(['here'])
    expect(toldOf(message(questionOf('n.3')))).toEqual(['n.3'])
    expect(toldOf(message('not ours' as ServerRequestId))).toEqual([])
  })

  it('a cancellation and a notification go to every node', () => {
    expect(toldOf({ kind: 'cancel', requestId: asJsonText('1'), params: asJsonText('{"requestId":1}') })).toEqual([
      'here',
      'n2',
      'n.3',
    ])
    const notification = { kind: 'notification', server: null, method: 'x', params: asJsonText('{}') } as const
    expect(toldOf(notification)).toEqual(['here', 'n2', 'n.3'])
  })

  it('to this node ends the calls that a cancellation means, and else is for the upstreams', () => {
    const told: string[] = []
    const here = new LocalControl({
      calls: ['kept', 'asked'].map((name) => ({
        cancelRequest: (_, id, params) => told.push(`${name} ${id} ${params}`),
      })),
      upstreams: { sendControl: (_, message) => told.push(message.kind) },
    })
    here.sendControl(session, { kind: 'cancel', requestId: asJsonText('"a"'), params: asJsonText('{}') })
    here.sendControl(session, { kind: 'answer', serverRequestId: questionOf('n1'), result: asJsonText('{}') })
    expect(told).toEqual(['kept "a" {}', 'asked "a" {}', 'answer'])
  })
})
