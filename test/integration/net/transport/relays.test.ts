/** Relays on real sockets. `a` and `b` dial each other through a firewall, and both reach `r`. */
import { once } from 'node:events'
import { connect, createServer, type Socket } from 'node:net'
import { afterEach, describe, expect, it, onTestFinished, vi } from 'vitest'
import { parseAddress } from '../../../../src/model/addresses.ts'
import { joinKeyOf } from '../../../../src/net/identity/join-token.ts'
import { joinerKey, memberKey } from '../../../../src/net/identity/link-keys.ts'
import { ClusterSecret } from '../../../../src/net/identity/secret.ts'
import { connectLink } from '../../../../src/net/transport/link-tls.ts'
import { waitFor } from '../../../wait.ts'
import { closeStations, linked, station, testSecret } from '../../../net/transport/rig.ts'

vi.setConfig({ testTimeout: 60_000 })
afterEach(closeStations)

/** A port in front of `address`. `rule.action` decides about new connections, and `rule.delayMs` slows all. */
async function frontOf(address: string, rule): Promise<string> {
  const server = createServer({ noDelay: true }, (socket) => {
    socket.on('error', () => undefined)
    const action = rule.openTo === address ? 'accept' : rule.action
    if (action === 'reject') return void socket.resetAndDestroy()
    if (action === 'drop') return void socket.resume()
    const onward = connect({ ...parseAddress(address), noDelay: true }).on('error', () => undefined)
    const copy = (from: Socket, to: Socket) =>
      from
        .on('data', (bytes) => rule.isLosing || setTimeout(() => to.write(bytes), rule.delayMs))
        .on('close', () => setTimeout(() => to.destroy(), rule.delayMs))
    copy(socket, onward)
    copy(onward, socket)
  }).listen(0, '127.0.0.1')
  onTestFinished(() => void server.close())
  await once(server, 'listening')
  return `127.0.0.1:${server.address().port}`
}

async function relayedPair({ action = 'reject', dialers = ['a', 'b'], hasNat = false, sharesAddress = false } = {}) {
  const firewall = { action, openTo: null }
  // Slower than the direct path, so that frames on a new connection overtake those on the old one.
  const tunnels = { delayMs: 30, isLosing: false }
  const members = { a: ['a', 'b', 'r'], b: ['a', 'b', 'r'], r: ['a', 'b', 'r'] }
  const fronts = {}
  const advertised = {}
  /** Behind two routers, both may have the same private address. Each then reaches itself when it dials the other. */
  const addressOf = (node, other) => (sharesAddress && other !== 'r' ? advertised[node] : fronts[other])
  const start = async (node) => {
    const addresses = { http: '', peer: '', raft: '' }
    const relayPolicy = {
      isEnabled: true,
      members: () => members[node],
      addressOf: (other) => (dialers.includes(node) ? addressOf(node, other) : undefined),
    }
    const started = await station(
      node,
      { addresses },
      { relayPolicy, livenessMs: 60_000, backoff: { minMs: 50, maxMs: 500 } },
    )
    addresses.raft = node === 'r' ? await frontOf(started.address, tunnels) : started.address
    fronts[node] = await frontOf(started.address, firewall)
    if (hasNat && node !== 'r') addresses.raft = fronts[node]
    advertised[node] = addresses.raft
    return started
  }
  const [a, b, r] = await Promise.all(['a', 'b', 'r'].map(start))
  const received = vi.spyOn(a.transport.relays, 'receive')
  for (const end of [a, b]) end.transport.dial(r.address)
  await Promise.all([linked(a, r), linked(b, r)])
  a.transport.dial(addressOf('a', 'b'))
  if (dialers.includes('b')) b.transport.dial(addressOf('b', 'a'))
  await linked(a, b)
  const ticket = () => received.mock.calls.find(([, { kind }]) => kind === 'relay-offer')[1].ticket
  const untilTunnels = (count) =>
    waitFor(`${count} tunnels`, () => r.transport.relays.grants.tunnelCount === count, 30_000)
  return { a, b, r, firewall, tunnels, members, ticket, untilTunnels }
}

/** Sends numbered frames in both directions. The result stops that, and returns what was sent. */
function stream(a, b): () => string[] {
  const sent = []
  const timer = setInterval(() => {
    const payload = Buffer.from(String(sent.length))
    a.transport.send(b.node, 'log', 20, payload)
    b.transport.send(a.node, 'log', 20, payload)
    sent.push(String(payload))
  }, 2)
  onTestFinished(() => clearInterval(timer))
  return () => (clearInterval(timer), sent)
}

const textsOf = ({ recorder }) => recorder.frames.map(({ text }) => text)

describe('a relayed link', () => {
  it.each([
    ['two nodes that nobody can dial', { hasNat: true, action: 'drop' }],
    ['two nodes that have the same private address', { sharesAddress: true }],
  ])('joins %s', async (_, options) => {
    const { a, b, r } = await relayedPair(options)
    const large = 'x'.repeat(500_000)
    for (const text of ['first', large]) {
      a.transport.send(b.node, 'log', 20, Buffer.from(text))
      b.transport.send(a.node, 'log', 20, Buffer.from(text))
    }
    await waitFor('the frames', () => [a, b].every((end) => textsOf(end).length === 2))
    expect([a, b].map((end) => textsOf(end).join() === `first,${large}`)).toEqual([true, true])
    expect(a.transport.relays.broken()).toEqual([{ peer: 'b', relay: 'r' }])
    expect(r.recorder.frames).toEqual([])
  })

  it.each([
    ['drop', ['a', 'b']],
    ['reject', ['a']],
  ])('passes a firewall that is set to %s, and becomes direct without losing a frame', async (action, dialers) => {
    const { a, b, r, firewall, untilTunnels } = await relayedPair({ action, dialers })
    expect(a.transport.relays.broken()).toEqual([{ peer: 'b', relay: 'r' }])
    const stop = stream(a, b)
    firewall.action = 'accept'
    await untilTunnels(0)
    const sent = stop()
    await waitFor('the last frame', () => [a, b].every((end) => textsOf(end).includes(sent.at(-1))))
    for (const end of [a, b]) {
      expect(textsOf(end)).toEqual(sent)
      expect([end.recorder.closes, end.transport.relays.broken()]).toEqual([[], []])
    }
    expect(r.recorder.frames).toEqual([])
  })

  it.each(['a', 'b'])('becomes direct if the firewall lets connections pass only to %s', async (end) => {
    const pair = await relayedPair()
    pair.firewall.openTo = pair[end].address
    await pair.untilTunnels(0)
    for (const { recorder, transport } of [pair.a, pair.b])
      expect([recorder.closes, transport.relays.broken()]).toEqual([[], []])
  })

  it('closes, and delivers nothing behind the gap, if its relay fails during the move', async () => {
    const { a, b, r, firewall, tunnels } = await relayedPair()
    tunnels.isLosing = true
    const stop = stream(a, b)
    firewall.action = 'accept'
    await waitFor('the move', () => [a, b].every((end) => end.transport.relays.broken().length === 0), 30_000)
    stop()
    a.transport.send(b.node, 'log', 20, Buffer.from('behind the gap'))
    await r.transport.close()
    await waitFor('all lanes to close', () => [a, b].every(({ recorder }) => recorder.closes.length >= 4))
    await linked(a, b)
    expect([textsOf(a), textsOf(b)]).toEqual([[], []])
  })

  it('ends with the removal of one end, and that says nothing about the other', async () => {
    const { a, b, r, members, untilTunnels } = await relayedPair()
    members.r = ['b', 'r']
    r.transport.relays.review()
    await untilTunnels(0)
    const asked = vi.spyOn(r.transport.relays, 'receive')
    await waitFor('further requests', () => asked.mock.calls.length >= 3)
    expect(a.transport.isOpen(b.node, 'ctl')).toBe(false)
    for (const { recorder } of [a, b]) expect([recorder.gones, recorder.refusals]).toEqual([[], []])
  })

  it('outlasts a rotation of the secret, but not a secret that the relay has retired', async () => {
    const { a, b, r, untilTunnels } = await relayedPair()
    const [second, third] = ['second', 'third'].map((name) => ClusterSecret.from(name.repeat(8)))
    const outdated = await station('outdated')
    outdated.transport.dial(r.address)
    await linked(outdated, r)
    for (const { transport } of [a, b, r]) transport.setSecrets({ secret: second })
    await waitFor('the retirement', () => r.recorder.closes.length > 0)
    a.transport.send(b.node, 'ctl', 20, Buffer.from('still here'))
    await waitFor('the frame', () => textsOf(b).length > 0)
    expect(a.recorder.closes).toEqual([])
    r.transport.setSecrets({ secret: third })
    await untilTunnels(0)
  })
})

it('opens a tunnel only with the secret and a ticket, to the member on the ticket, and within the limit', async () => {
  const { b, r, ticket, members } = await relayedPair({ dialers: ['a'] })
  const statusOf = async (socket: Socket, target = 'b', shown = ticket()) => {
    onTestFinished(() => void socket.destroy())
    socket.on('error', () => undefined).write(`CONNECT ${target} HTTP/1.1\r\nquorate-ticket: ${shown}\r\n\r\n`)
    return Number(String(await once(socket, 'data')).split(' ')[1])
  }
  const asMember = () => connectLink(r.address, memberKey(testSecret, 'a'))
  const token = { id: '0123456789abcdef', clusterId: 'cccc' }
  const joiner = joinerKey({ ...token, key: joinKeyOf(testSecret, token) }, 'a')
  expect(await statusOf(connect(parseAddress(r.address)))).toBe(403)
  expect(await statusOf(connectLink(r.address, joiner))).toBe(403)
  expect(await statusOf(asMember(), 'b', 'another-ticket')).toBe(403)
  for (const target of ['a', 'r', 'unknown', b.address]) expect(await statusOf(asMember(), target)).toBe(403)
  members.r = ['a', 'r']
  expect(await statusOf(asMember())).toBe(403)
  members.r = ['a', 'b', 'r']
  expect((await Promise.all([1, 2, 3].map(() => statusOf(asMember())))).sort((x, y) => x - y)).toEqual([200, 200, 403])
})
