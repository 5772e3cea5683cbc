import { connect } from 'node:net'
import { afterEach, describe, expect, it } from 'vitest'
import type { ClusterEventView } from '../../../src/features/observability/events/cluster-events.ts'
import { OperatingError } from '../../../src/model/operating-error.ts'
import { ManualClock } from '../../cluster/consensus/manual-clock.ts'
import { waitFor } from '../../wait.ts'
import { startAdmin } from './scripted.ts'
import type { Running, Scripted } from './scripted.ts'

let admin: Running | undefined
afterEach(async () => {
  await admin?.stop()
  admin = undefined
})

const leader: ClusterEventView = { kind: 'leader-changed', time: 1, leader: 'n2', term: 5 }
const joined: ClusterEventView = { kind: 'joined', time: 2, node: 'n3', generation: 1, incarnation: 0, by: 'n3' }

/** A feed that yields these events and then ends as given. */
function events(
  told: readonly (readonly ClusterEventView[])[],
  end: OperatingError | null,
): Scripted & { closed: number; left: () => number } {
  const queue = [...told]
  const scripted = {
    closed: 0,
    left: () => queue.length,
    status: () => ({ node: 'n1' }),
    events: () => ({
      take: () => (queue.length === 0 && end !== null ? Promise.reject(end) : Promise.resolve(queue.shift() ?? [])),
      close: () => void (scripted.closed += 1),
    }),
  }
  return scripted
}

describe('GET /v1/events', () => {
  it('identifies the node, then sends each event under its kind until the feed ends', async () => {
    const scripted = events([[leader, joined], [leader]], null)
    admin = await startAdmin(scripted)
    const { status, headers, text } = await admin.send({ path: '/v1/events' })
    expect([status, headers['content-type']]).toEqual([200, 'text/event-stream'])
    const leaderText = 'event: leader-changed\ndata: {"time":1,"leader":"n2","term":5}\n\n'
    expect(text).toBe(
      `event: open\ndata: {"node":"n1"}\n\n${leaderText}` +
        'event: joined\ndata: {"time":2,"node":"n3","generation":1,"incarnation":0,"by":"n3"}\n\n' +
        leaderText,
    )
    expect(scripted.closed).toBeGreaterThan(0)
  })

  it('reports the error that ends the stream', async () => {
    admin = await startAdmin(events([[leader]], new OperatingError('overloaded', 'too many wait')))
    const { text } = await admin.send({ path: '/v1/events' })
    expect(text).toMatch(/event: error\ndata: \{"error":\{"code":"overloaded","message":"too many wait"/)
  })

  it('waits for a slow reader, even when a keep-alive is due', async () => {
    const large: ClusterEventView = { ...leader, leader: 'x'.repeat(16 * 1024 * 1024) }
    const scripted = events([[large], [joined]], null)
    const clock = new ManualClock()
    admin = await startAdmin(scripted, { clock })
    const socket = connect(admin.port, '127.0.0.1')
    socket.pause()
    socket.write('GET /v1/events HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n')
    await waitFor('the large event to be on its way', () => scripted.left() === 1)
    clock.advance(16_000)
    let end = ''
    socket.on('data', (chunk: Buffer) => (end = `${end}${chunk.toString()}`.slice(-1000)))
    socket.resume()
    await waitFor('the end', () => socket.destroyed)
    expect(end).toContain('event: joined')
  })

  it('sends no body for HEAD, and accepts no query parameters', async () => {
    const scripted = events([[leader]], null)
    admin = await startAdmin(scripted)
    expect(await admin.send({ path: '/v1/events', method: 'HEAD' })).toMatchObject({ status: 200, text: '' })
    expect(scripted.closed).toBeGreaterThan(0)
    expect((await admin.send({ path: '/v1/events?from=3' })).status).toBe(400)
    expect((await admin.send({ path: '/v1/events', method: 'PUT' })).status).toBe(405)
  })
})
