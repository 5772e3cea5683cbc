import { describe, expect, it, onTestFinished } from 'vitest'
import type { SessionRecord } from '../../../../src/model/client-session.ts'
import { asJsonText } from '../../../../src/std/json/json-text.ts'
import { sessionIdOf } from '../../../state/arbitrary.ts'
import { sessionViews } from '../../../../src/features/clients/sessions/views.ts'
import { startAdmin } from '../../../api/http/scripted.ts'

describe('the sessions of clients', () => {
  const make = (n: number, given: Partial<SessionRecord>): SessionRecord => ({
    id: sessionIdOf(n),
    path: '/mcp',
    transport: 'sse',
    protocolVersion: '2024-11-05',
    clientInfo: asJsonText('{"name":"c","version":"1","title":"C"}'),
    capabilities: asJsonText('{}'),
    idleMs: 1000,
    revision: 4,
    openedAt: 5,
    usedAt: 7,
    level: null,
    subscriptions: [],
    pins: new Map(),
    ...given,
  })

  it('are listed with their client info, oldest first', () => {
    const clientInfo = asJsonText('{"version":2,"name":"d"}')
    const records = [make(3, {}), make(1, { openedAt: 6, clientInfo }), make(2, { clientInfo: asJsonText('[]') })]
    const common = { protocolVersion: '2024-11-05', path: '/mcp', lastUsedAt: 7 }
    expect(sessionViews(records, () => null)).toEqual([
      { id: sessionIdOf(2), client: '', startedAt: 5, ...common },
      { id: sessionIdOf(3), client: 'c 1', startedAt: 5, ...common },
      { id: sessionIdOf(1), client: 'd', startedAt: 6, ...common },
    ])
  })

  it('are closed by id, and an invalid id is not found', async () => {
    const closed: string[] = []
    const close = (id: string): Promise<boolean> => Promise.resolve(closed.push(id) > 0)
    const { send, stop } = await startAdmin({ closeSession: close })
    onTestFinished(stop)
    expect(await send({ method: 'DELETE', path: `/v1/sessions/${sessionIdOf(1)}` })).toMatchObject({ status: 200 })
    expect(await send({ method: 'DELETE', path: '/v1/sessions/1' })).toMatchObject({ status: 404 })
    expect(closed).toEqual([sessionIdOf(1)])
  })
})
