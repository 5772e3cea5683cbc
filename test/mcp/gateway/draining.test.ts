import { describe, expect, it } from 'vitest'
import type { Accepts } from '../../../src/mcp/gateway/shared/gateway-options.ts'
import { waitFor } from '../../wait.ts'
import {
  echo,
  eventsOf,
  initializeText,
  mcpHeaders,
  openSession,
  request,
  startGateway,
  toolCall,
} from './gateway-under-test.ts'

const call = toolCall({ id: '7', tool: 'files__read' })
const draining = {
  error: { code: -31_001, data: { code: 'draining', retry: 'elsewhere', retryAfterMs: 1000 } },
}

describe('a draining node', () => {
  it.each<[Accepts, string, number, number]>([
    ['everything', 'initialize', 200, 200],
    ['known-sessions', 'initialize', 503, 200],
    ['endings', 'initialize', 503, 503],
    ['nothing', 'initialize', 503, 503],
  ])('that accepts %s admits or refuses initialize and calls accordingly', async (accepts, _, opening, calling) => {
    const { url, setAccepts } = await startGateway({ perform: echo })
    const session = await openSession(url)
    setAccepts(accepts)
    const opened = await fetch(url, { method: 'POST', headers: mcpHeaders, body: initializeText() })
    const called = await session.post(call)
    expect([opened.status, called.status]).toEqual([opening, calling])
    for (const refused of [opened, called].filter(({ status }) => status === 503)) {
      expect([refused.headers.get('retry-after'), refused.headers.get('connection')]).toEqual(['1', 'close'])
      expect(await refused.json()).toMatchObject(draining)
    }
  })

  it('still accepts cancellations and session deletes in its last phase', async () => {
    const { url, setAccepts, calls } = await startGateway()
    const session = await openSession(url)
    const called = session.post(call)
    await waitFor('the call', () => calls.length === 1)
    setAccepts('endings')
    const cancel = '{"jsonrpc":"2.0","method":"notifications/cancelled","params":{"requestId":7}}'
    expect((await session.post(cancel)).status).toBe(202)
    await called
    expect(calls[0]?.signal.aborted).toBe(true)
    expect((await session.listen()).status).toBe(503)
    const ended = await fetch(url, { method: 'DELETE', headers: { 'Mcp-Session-Id': session.id } })
    expect(ended.status).toBe(204)
  })

  it('ends calls in flight as unknown when it abandons its sessions, which stay usable', async () => {
    const { url, gateway, calls } = await startGateway()
    const session = await openSession(url)
    const called = session.post(call)
    const stream = await session.listen()
    await waitFor('the call', () => calls.length === 1)
    gateway.abandonSessions()
    expect(await (await called).json()).toMatchObject({ error: { code: -31_003, data: { retry: 'outcome-unknown' } } })
    expect(eventsOf(await stream.text())).toEqual([])
    expect((await session.post(request('8', 'ping'))).status).toBe(200)
  })
})
