import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import type { Command } from '../../src/features/cluster-state/command.ts'
import type { CommandResult } from '../../src/state/machine/result.ts'
import type { SessionOpening } from '../../src/model/client-session.ts'
import { decodeSnapshot, encodeSnapshot } from '../../src/features/cluster-state/snapshot.ts'
import { ClusterState } from '../../src/features/cluster-state/state.ts'
import { asJsonText } from '../../src/std/json/json-text.ts'
import type { NodeId, ServerName, SessionId } from '../../src/model/ids.ts'
import { clientSessionsMax, pinsMax, sessionsLengthMax, subscriptionsMax } from '../../src/model/session-limits.ts'
import { anyLog, sessionIdOf } from './arbitrary.ts'
import { scaled } from '../scale.ts'

const [s1, s2, s3] = [sessionIdOf(1), sessionIdOf(2), sessionIdOf(3)]
const [files, sql] = ['files', 'sql'] as [ServerName, ServerName]
const [n1, n2] = ['n1', 'n2'] as [NodeId, NodeId]
const done = expect.objectContaining({ kind: 'done' }) as CommandResult
const refusedFor = (part: string): unknown => ({ kind: 'refused', reason: expect.stringContaining(part) })

/** `at` sets the log time. */
class Fed extends ClusterState {
  at = 1_000_000

  feed(command: Command | null): CommandResult {
    return this.apply({
      index: this.appliedIndex + 1,
      time: this.at,
      command: command && { command, idempotencyKey: null },
    })
  }

  open(id: SessionId, given: Partial<SessionOpening> = {}): CommandResult {
    const usual = { path: '/mcp', transport: 'streamable-http', protocolVersion: '2025-11-25', idleMs: 60_000 } as const
    const words = { clientInfo: asJsonText('{}'), capabilities: asJsonText('{}') }
    return this.feed({ kind: 'session-open', session: { id, ...usual, ...words, ...given } })
  }

  /** Advances log time only. */
  pass(ms: number): void {
    this.at += ms
    this.feed(null)
  }

  ids(): SessionId[] {
    return this.clientSessions().map(({ id }) => id)
  }
}

function restored(state: ClusterState): Fed {
  const image = decodeSnapshot(new Uint8Array(Buffer.concat([...encodeSnapshot(state.capture())])))
  if ('malformed' in image) throw new Error(image.malformed)
  const other = new Fed()
  other.restore(image)
  return other
}

const touch = (...ids: SessionId[]): Command => ({ kind: 'session-touch', ids })
const close = (id: SessionId): Command => ({ kind: 'session-close', id })
const subscribe = (id: SessionId, uri: string, server = files): Command => ({
  kind: 'session-subscribe',
  id,
  server,
  uri,
})
const unsubscribe = (id: SessionId, uri: string, server = files): Command => ({
  kind: 'session-unsubscribe',
  id,
  server,
  uri,
})
const pin = (id: SessionId, server: ServerName, node: NodeId): Command => ({ kind: 'session-pin', id, server, node })

describe('a client session', () => {
  it('keeps its distances in a snapshot', () => {
    const state = new Fed()
    const distances = new Map([[n2, 200]])
    state.open(s1, { distances })
    state.open(s2)
    state.feed(pin(s1, files, n1))
    expect(restored(state).clientSessions()).toEqual(state.clientSessions())
    expect(restored(state).clientSession(s1)?.distances).toEqual(distances)
    expect(restored(state).clientSession(s2)).not.toHaveProperty('distances')
  })

  it('is stored as opened until it is closed, and its end is reported once', () => {
    const state = new Fed()
    const capabilities = asJsonText('{"roots":{}}')
    expect(state.open(s1, { path: '/mcp/files', transport: 'sse', capabilities })).toEqual(done)
    expect(state.clientSession(s1)).toEqual({
      id: s1,
      path: '/mcp/files',
      transport: 'sse',
      protocolVersion: '2025-11-25',
      clientInfo: '{}',
      capabilities,
      idleMs: 60_000,
      revision: 1,
      openedAt: 1_000_000,
      usedAt: 1_000_000,
      level: null,
      subscriptions: [],
      pins: new Map(),
    })
    expect(state.takeChange().sessionsEnded).toEqual([])
    expect(state.feed(close(s1))).toEqual(done)
    expect([state.clientSession(s1), state.clientSessionCount]).toEqual([undefined, 0])
    expect(state.takeChange().sessionsEnded).toEqual([s1])
    expect(state.takeChange().sessionsEnded).toEqual([])
  })

  it('cannot be opened with an existing id, and the existing session is unchanged', () => {
    const state = new Fed()
    state.open(s1)
    expect(state.open(s1, { path: '/mcp/files' })).toEqual(refusedFor('a session with this id'))
    expect(state.clientSession(s1)?.path).toBe('/mcp')
  })

  it('can be reopened after it ends, with no earlier state', () => {
    const state = new Fed()
    state.open(s1)
    state.feed(pin(s1, files, n1))
    state.feed(close(s1))
    expect(state.open(s1)).toEqual(done)
    expect(state.clientSession(s1)?.pins.size).toBe(0)
  })

  it.each<[string, Command]>([
    ['closed', close(s1)],
    ['given a log level', { kind: 'session-level', id: s1, level: 'debug' }],
    ['given a subscription', subscribe(s1, 'a:')],
    ['unsubscribed', unsubscribe(s1, 'a:')],
    ['pinned', pin(s1, files, n1)],
  ])('that does not exist is not %s', (_, command) => {
    const state = new Fed()
    state.open(s2)
    expect(state.feed(command)).toEqual({ kind: 'not-found' })
    expect(state.ids()).toEqual([s2])
  })

  it('keeps the last log level that its client requested', () => {
    const state = new Fed()
    state.open(s1)
    for (const level of ['debug', 'error'] as const) state.feed({ kind: 'session-level', id: s1, level })
    expect(state.clientSession(s1)?.level).toBe('error')
  })
})

describe('session expiry', () => {
  it('happens at the first entry of any kind after the idle timeout', () => {
    const state = new Fed()
    state.open(s1)
    state.pass(59_999)
    expect(state.ids()).toEqual([s1])
    state.pass(1)
    expect([state.ids(), state.takeChange().sessionsEnded]).toEqual([[], [s1]])
  })

  it('is postponed only by a replicated touch', () => {
    const state = new Fed()
    state.open(s1)
    state.open(s2)
    state.at += 50_000
    expect(state.feed(touch(s3, s1))).toEqual(done)
    for (const command of [subscribe(s2, 'a:'), pin(s2, files, n1)]) state.feed(command)
    state.pass(10_000)
    expect(state.ids()).toEqual([s1])
    expect(state.clientSession(s1)?.usedAt).toBe(1_050_000)
    state.pass(49_999)
    expect(state.ids()).toEqual([s1])
    state.pass(1)
    expect([state.ids(), state.takeChange().sessionsEnded]).toEqual([[], [s2, s1]])
  })

  it('happens before a touch at the same time is applied', () => {
    const state = new Fed()
    state.open(s1)
    state.at += 60_000
    state.feed(touch(s1))
    expect(state.ids()).toEqual([])
  })

  it('is predicted for the earliest session, whatever each idle timeout is', () => {
    const state = new Fed()
    expect(state.nextSessionEnd).toBeNull()
    state.open(s1, { idleMs: 60_000 })
    state.open(s2, { idleMs: 5000 })
    state.open(s3, { idleMs: 5000 })
    expect(state.nextSessionEnd).toBe(1_005_000)
    state.at += 4000
    state.feed(touch(s2))
    expect(state.nextSessionEnd).toBe(1_005_000)
    state.pass(1000)
    expect([state.ids().sort(), state.nextSessionEnd]).toEqual([[s1, s2], 1_009_000])
    state.pass(4000)
    expect([state.ids(), state.nextSessionEnd]).toEqual([[s1], 1_060_000])
  })
})

describe('the subscriptions of a session', () => {
  it('are unique per URI and server, in subscription order', () => {
    const state = new Fed()
    state.open(s1)
    for (const command of [subscribe(s1, 'b:'), subscribe(s1, 'a:'), subscribe(s1, 'b:'), subscribe(s1, 'b:', sql)])
      expect(state.feed(command)).toEqual(done)
    expect(state.feed(unsubscribe(s1, 'a:'))).toEqual(done)
    expect(state.feed(unsubscribe(s1, 'c:'))).toEqual(done)
    expect(state.clientSession(s1)?.subscriptions).toEqual([
      { server: files, uri: 'b:' },
      { server: sql, uri: 'b:' },
    ])
  })

  it('have a limit, at which repeating a subscription still succeeds', () => {
    const state = new Fed()
    state.open(s1)
    for (let n = 0; n < subscriptionsMax; n += 1) expect(state.feed(subscribe(s1, `u:${n}`))).toEqual(done)
    expect(state.feed(subscribe(s1, 'one more:'))).toEqual(refusedFor(`${subscriptionsMax} subscriptions`))
    expect(state.feed(subscribe(s1, 'u:0'))).toEqual(done)
    state.feed(unsubscribe(s1, 'u:0'))
    expect(state.feed(subscribe(s1, 'one more:'))).toEqual(done)
  })
})

describe('the pins of a session', () => {
  it('are reported when they change, and when the session subscribes on a pinned server', () => {
    const state = new Fed()
    state.open(s1)
    state.takeChange()
    const commands = [
      subscribe(s1, 'a:'),
      pin(s1, files, n1),
      pin(s1, files, n1),
      subscribe(s1, 'b:'),
      subscribe(s1, 'b:'),
    ]
    for (const command of commands) state.feed(command)
    const reported = { session: s1, server: files, node: n1 }
    expect(state.takeChange().sessionsPinned).toEqual([reported, reported])
    expect(state.takeChange().sessionsPinned).toEqual([])
  })

  it('hold the last node of each server, and the oldest is evicted at the limit', () => {
    const state = new Fed()
    state.open(s1)
    const server = (n: number): ServerName => `server-${n}` as ServerName
    for (let n = 0; n < pinsMax; n += 1) state.feed(pin(s1, server(n), n1))
    state.feed(pin(s1, server(0), n2))
    state.feed(pin(s1, server(1), n1))
    state.feed(pin(s1, files, n1))
    const pins = state.clientSession(s1)?.pins
    expect(pins?.size).toBe(pinsMax)
    expect([server(0), server(1), server(2), files].map((each) => pins?.get(each))).toEqual([n2, undefined, n1, n1])
  })
})

describe('the sessions of a cluster', () => {
  it('have a limit', () => {
    const state = new Fed()
    state.open(s1)
    const [session] = state.clientSessions()
    if (session === undefined) throw new Error('it was opened')
    const sessions = Array.from({ length: clientSessionsMax }, (_, n) => ({ ...session, id: sessionIdOf(n + 10) }))
    state.restore({ ...state.capture(), sessions })
    expect(state.open(s1)).toEqual(refusedFor(`${clientSessionsMax} sessions`))
    state.feed(close(sessionIdOf(10)))
    expect(state.open(s1)).toEqual(done)
    expect(state.clientSessionCount).toBe(clientSessionsMax)
    state.pass(60_000)
    expect([state.clientSessionCount, state.takeChange().sessionsEnded.length]).toEqual([0, clientSessionsMax + 2])
  })

  it('have a total text limit, which survives a restore and frees up as sessions end', () => {
    let state = new Fed()
    const length = sessionsLengthMax / 4
    // Longer than the codec allows, so that a few sessions reach the limit.
    const long = { clientInfo: asJsonText('x'.repeat(length)) }
    for (const id of [s1, s2, s3]) expect(state.open(id, long)).toEqual(done)
    expect(state.feed(subscribe(s1, 'u'.repeat(length - 6)))).toEqual(done)
    for (let round = 0; round < 2; round += 1) {
      expect(state.feed(subscribe(s1, 'one'))).toEqual(refusedFor('characters already'))
      expect(state.open(sessionIdOf(4))).toEqual(refusedFor('characters already'))
      const image = state.capture()
      state = new Fed()
      state.restore(image)
    }
    state.feed(unsubscribe(s1, 'u'.repeat(length - 6)))
    expect(state.open(sessionIdOf(4))).toEqual(done)
    expect(state.open(sessionIdOf(5), long)).toEqual(refusedFor('characters already'))
    state.feed(close(s2))
    expect(state.open(sessionIdOf(5), long)).toEqual(done)
  })

  it('end if a restored snapshot lacks them, and unreported ends are reported', () => {
    const state = new Fed()
    const before = new Fed()
    for (const id of [s1, s2]) before.open(id)
    for (const id of [s3, s1, s2]) state.open(id)
    state.feed(close(s1))
    state.restore(before.capture())
    expect(state.ids()).toEqual([s1, s2])
    expect(state.takeChange().sessionsEnded).toEqual([s1, s3])
  })

  it('are reported as pinned after a restore if they have subscriptions', () => {
    const state = new Fed()
    for (const id of [s1, s2]) state.open(id)
    for (const server of [files, sql]) state.feed(pin(s1, server, n1))
    for (const command of [subscribe(s1, 'a:'), subscribe(s1, 'b:'), subscribe(s2, 'a:')]) state.feed(command)
    expect(restored(state).takeChange().sessionsPinned).toEqual([{ session: s1, server: files, node: n1 }])
  })

  it('are also reported if the restored snapshot pinned them elsewhere', () => {
    const state = new Fed()
    const ahead = new Fed()
    for (const each of [state, ahead]) {
      for (const id of [s1, s2]) each.open(id)
      for (const id of [s1, s2]) each.feed(pin(id, files, n1))
    }
    ahead.open(s3)
    for (const [id, server] of [
      [s1, files],
      [s2, sql],
      [s3, files],
    ] as const)
      ahead.feed(pin(id, server, n2))
    state.takeChange()
    state.restore(ahead.capture())
    expect(state.takeChange().sessionsPinned).toEqual([
      { session: s1, server: files, node: n2 },
      { session: s2, server: sql, node: n2 },
    ])
  })

  it('are restored in expiry order', () => {
    const state = new Fed()
    for (const id of [s1, s2, s3]) state.open(id)
    state.at += 1000
    state.feed(touch(s1))
    const other = restored(state)
    expect(other.ids()).toEqual([s2, s3, s1])
    for (const each of [state, other]) {
      each.at = 1_060_000
      each.feed(null)
      expect(each.ids()).toEqual([s1])
    }
  })

  it('match a reference model for any log, and their ends are reported', async () => {
    await fc.assert(
      fc.property(anyLog(100), (log) => {
        const state = new Fed()
        let open = new Map<SessionId, { usedAt: number; idleMs: number }>()
        let time = 0
        log.forEach(({ envelope, laterMs }, at) => {
          time += laterMs
          state.apply({ index: at + 1, time, command: envelope && { ...envelope, idempotencyKey: null } })
          const ended = [...open].filter(([, { usedAt, idleMs }]) => usedAt + idleMs <= time).map(([id]) => id)
          open = new Map([...open].filter(([id]) => !ended.includes(id)))
          const command = envelope?.command
          if (command?.kind === 'session-open' && !open.has(command.session.id))
            open.set(command.session.id, { usedAt: time, idleMs: command.session.idleMs })
          if (command?.kind === 'session-close' && open.delete(command.id)) ended.push(command.id)
          if (command?.kind === 'session-touch') {
            for (const id of command.ids) {
              const session = open.get(id)
              if (session !== undefined) session.usedAt = time
            }
          }
          expect(new Set(state.ids())).toEqual(new Set(open.keys()))
          expect([...state.takeChange().sessionsEnded].sort()).toEqual(ended.sort())
          const ends = [...open.values()].map(({ usedAt, idleMs }) => usedAt + idleMs)
          expect(state.nextSessionEnd).toBe(ends.length === 0 ? null : Math.min(...ends))
        })
      }),
      { numRuns: scaled(125) },
    )
  })
})
