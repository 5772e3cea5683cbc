import { describe, expect, it } from 'vitest'
import type { Calls, Outcome } from '../../../../src/mcp/calls/call.ts'
import { ToolCalls } from '../../../../src/features/clients/tools/tool-calls.ts'
import { buildCatalog } from '../../../../src/mcp/routing/catalog.ts'
import { asJsonText } from '../../../../src/std/json/json-text.ts'
import type { CallId } from '../../../../src/model/ids.ts'
import { OperatingError } from '../../../../src/model/operating-error.ts'
import { offer, replica } from '../../../mcp/routing/replicas.ts'

const tools = '[{"name":"read","inputSchema":{"type":"object"}}]'
const catalog = buildCatalog([replica({ server: 'files', node: 'n1', offer: offer({ tools }) })])

/** Ends only when it is cancelled. */
const endless: Calls['call'] = (_call, { cancelled }) =>
  new Promise<Outcome>((resolve) => {
    cancelled.addEventListener('abort', () => resolve({ kind: 'cancelled' }))
  })

function makeToolCalls(call = endless, known = { catalog, catchUp: async (): Promise<void> => undefined }): ToolCalls {
  return new ToolCalls({
    calls: { call },
    catalog: () => known.catalog,
    catchUp: () => known.catchUp(),
    nextCallId: () => 'n1.1.1' as CallId,
  })
}

describe('a sessionless tool call', () => {
  const call = { name: 'files__read', arguments: asJsonText('{}'), timeoutMs: null }

  it('has an unknown outcome when the node abandons it', async () => {
    const toolCalls = makeToolCalls()
    const ended = toolCalls.call({ ...call, signal: new AbortController().signal })
    toolCalls.abandon()
    await expect(ended).rejects.toMatchObject({ code: 'outcome-unknown', retry: 'outcome-unknown' })
  })

  it("returns the server's error when the server refuses it", async () => {
    const said = asJsonText('{"code":-32000,"message":"Too many requests"}')
    const error = new OperatingError('server-failed', 'server files refused with HTTP status 429', { said })
    const toolCalls = makeToolCalls(() => Promise.resolve({ kind: 'rejected', error }))
    const { signal } = new AbortController()
    expect(await toolCalls.call({ ...call, signal })).toEqual({ kind: 'error', error: said })
  })

  it('waits for the node to catch up if the tool is unknown', async () => {
    const known = { catalog: buildCatalog([]), catchUp: async () => void (known.catalog = catalog) }
    const done: Outcome = { kind: 'result', result: asJsonText('{}') }
    const { signal } = new AbortController()
    const toolCalls = makeToolCalls(() => Promise.resolve(done), known)
    expect(await toolCalls.call({ ...call, signal })).toEqual(done)
    known.catchUp = () => Promise.reject(new OperatingError('no-leader', 'an election is under way'))
    await expect(toolCalls.call({ ...call, name: 'files__other', signal })).rejects.toMatchObject({ code: 'not-found' })
  })

  it('is cancelled when the caller disconnects', async () => {
    const client = new AbortController()
    const ended = makeToolCalls().call({ ...call, signal: client.signal })
    client.abort()
    await expect(ended).rejects.toMatchObject({ code: 'cancelled' })
  })
})
