import { describe, expect, it } from 'vitest'
import type { ControlMessage } from '../../../src/mcp/calls/call.ts'
import { ControlRouter, LocalControl } from '../../../src/mcp/calls/control-messages.ts'
import { makeServerRequestIds } from '../../../src/mcp/calls/server-request-ids.ts'
import { asJsonText } from '../../../src/std/json/json-text.ts'
import type { NodeId, ServerRequestId, SessionId } from '../../../src/model/ids.ts'

const session = 's1' as SessionId
const requestIdOf = (node: string): ServerRequestId => makeServerRequestIds(node as NodeId, 3)()

/** The recipients of a message from a client of n1, in a cluster of n1, n2 and n.3. */
function recipientsOf(message: ControlMessage): string[] {
  const recipients: string[] = []
  const routed = new ControlRouter({
    self: 'n1' as NodeId,
    here: { sendControl: () => recipients.push('here') },
    links: { sendControl: (node) => recipients.push(node), broadcastControl: () => recipients.push('n2', 'n.3') },
  })
  routed.sendControl(session, message)
  return recipients
}

describe('control messages', () => {
  it.each<[string, (id: ServerRequestId) => ControlMessage]>([
    ['an answer', (id) => ({ kind: 'answer', serverRequestId: id, result: asJsonText('{}') })],
    ['a refusal', (id) => ({ kind: 'refusal', serverRequestId: id, error: asJsonText('{}') })],
    ['progress', (id) => ({ kind: 'progress', serverRequestId: id, params: asJsonText('{}') })],
  ])('%s goes only to the node that issued the server request', (_, message) => {
    expect(recipientsOf(message(requestIdOf('n1')))).toEqual(['here'])
    expect(recipientsOf(message(requestIdOf('n.3')))).toEqual(['n.3'])
    expect(recipientsOf(message('not ours' as ServerRequestId))).toEqual([])
  })

  it('a cancellation and a notification are broadcast', () => {
    expect(recipientsOf({ kind: 'cancel', requestId: asJsonText('1'), params: asJsonText('{"requestId":1}') })).toEqual(
      ['here', 'n2', 'n.3'],
    )
    const notification = { kind: 'notification', server: null, method: 'x', params: asJsonText('{}') } as const
    expect(recipientsOf(notification)).toEqual(['here', 'n2', 'n.3'])
  })

  it('locally, a cancellation goes to the calls and everything else to the upstreams', () => {
    const recipients: string[] = []
    const here = new LocalControl({
      calls: ['local', 'forwarded'].map((name) => ({
        cancelRequest: (_, id, params) => recipients.push(`${name} ${id} ${params}`),
      })),
      upstreams: { sendControl: (_, message) => recipients.push(message.kind) },
    })
    here.sendControl(session, { kind: 'cancel', requestId: asJsonText('"a"'), params: asJsonText('{}') })
    here.sendControl(session, { kind: 'answer', serverRequestId: requestIdOf('n1'), result: asJsonText('{}') })
    expect(recipients).toEqual(['local "a" {}', 'forwarded "a" {}', 'answer'])
  })
})
