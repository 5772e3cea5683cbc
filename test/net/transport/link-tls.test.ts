import { lowestFeatureLevel } from '../../../src/model/cluster/feature-level.ts'
import { once } from 'node:events'
import type { AddressInfo } from 'node:net'
import { connect, createServer } from 'node:tls'
import { afterEach, expect, it, onTestFinished } from 'vitest'
import { readOpening } from '../../../scripts/partition/dialer-hello.ts'
import { createAuthority } from '../../../src/features/security/tls/authority.ts'
import type { ClusterId } from '../../../src/model/ids.ts'
import { makeJoinToken, parseJoinToken } from '../../../src/net/identity/join-token.ts'
import { joinerKey, memberKey } from '../../../src/net/identity/link-keys.ts'
import { ClusterSecret } from '../../../src/net/identity/secret.ts'
import { connectLink } from '../../../src/net/transport/link-tls.ts'
import { waitFor } from '../../wait.ts'
import { closeStations, helloOf, linked, station, testSecret } from './rig.ts'
import { RawPeer, Relay } from './strangers.ts'
import { Links } from '../../../scripts/partition/links.ts'
import { freePorts } from '../../../scripts/lib/free-ports.ts'

const nextSecret = ClusterSecret.from('the next secret of the test clusters')
afterEach(closeStations)

it("encrypts frames, and reveals only the dialer's id to a proxy", async () => {
  const [a, b] = [await station('a'), await station('b')]
  const { relay, address } = await Relay.to(b.address)
  onTestFinished(() => relay.close())
  a.transport.dial(address, 'ctl')
  await linked(a, b, ['ctl'])
  a.transport.send(b.node, 'ctl', 40, Buffer.from('confidential'))
  expect(await waitFor('the frame', () => b.recorder.frames[0]?.text)).toBe('confidential')
  const wire = Buffer.concat(relay.dialled)
  expect(wire.toString('latin1')).not.toMatch(/confidential|websocket/)
  expect(readOpening(wire)).toMatchObject({ kind: 'known', node: 'a' })
  expect(readOpening(wire.subarray(0, 50)).kind).toBe('waiting')
})

it('passes through the partition proxy, which can cut the link', async () => {
  const [a, b] = [await station('a'), await station('b')]
  const links = new Links(1)
  onTestFinished(() => links.close())
  const [port] = await freePorts(1)
  await links.add('b', [{ port, bound: Number(b.address.split(':')[1]) }])
  a.transport.dial(`127.0.0.1:${port}`)
  await linked(a, b)
  links.change('a', 'b', { isCut: true })
  await waitFor('the cut', () => b.recorder.closes.length > 0)
  links.heal()
  await linked(a, b)
  expect(links.foreign).toBe(0)
})

it('accepts only TLS 1.3 with the right key', async () => {
  const { address } = await station('a')
  const key = memberKey(testSecret, 'b')
  const socket = connectLink(address, key).on('error', () => undefined)
  await once(socket, 'secureConnect')
  expect(socket.getProtocol()).toBe('TLSv1.3')
  const target = { host: '127.0.0.1', port: socket.remotePort, rejectUnauthorized: false }
  for (const dial of [
    () => connectLink(address, { ...key, psk: Buffer.alloc(32) }),
    () => connect(target),
    () => connect({ ...target, maxVersion: 'TLSv1.2', ciphers: 'PSK', pskCallback: () => key }),
  ])
    await expect(once(dial(), 'secureConnect')).rejects.toThrow('alert')
})

it('refuses a server that has a certificate instead of the key', async () => {
  const pair = await (await createAuthority('ca', Date.now())).issue('server', ['127.0.0.1'])
  const server = createServer(pair).listen(0, '127.0.0.1')
  onTestFinished(() => void server.close())
  await once(server, 'listening')
  const socket = connectLink(`127.0.0.1:${(server.address() as AddressInfo).port}`, memberKey(testSecret, 'a'))
  await expect(once(socket, 'secureConnect')).rejects.toThrow('certificate')
})

it('opens no lane for a join token', async () => {
  const token = parseJoinToken(makeJoinToken(testSecret, crypto.randomUUID() as ClusterId).text)
  const socket = connectLink((await station('a')).address, joinerKey(token, 'b'))
  socket.write('GET /raft/ctl HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n')
  expect((await socket.toArray()).join('')).toMatch(/^HTTP\/1.1 403/)
})

it('refuses plaintext from a node that supports TLS', async () => {
  const { address } = await station('a')
  expect(await new RawPeer(address, helloOf('new', { featureLevel: lowestFeatureLevel })).shakeHands()).toBe(
    'bad-request',
  )
  expect(await new RawPeer(address, helloOf('old')).shakeHands()).toBe('open')
})

it('keeps links through a rotation, and drops a peer that has only the old secret', async () => {
  const [a, b, stale] = [await station('a'), await station('b'), await station('stale')]
  for (const other of [b, stale]) {
    other.transport.dial(a.address)
    await linked(a, other)
  }
  for (const each of [b, a]) each.transport.setSecrets({ secret: testSecret, nextSecret })
  for (const each of [b, a]) each.transport.setSecrets({ secret: nextSecret })
  expect(await waitFor('a refusal', () => stale.recorder.refusals[0]?.code, 20_000)).toBe('wrong-secret')
  expect(a.recorder.closes.map(({ node }) => node)).toEqual(['stale', 'stale'])
  expect(b.recorder.closes).toEqual([])

  stale.transport.setSecrets({ secret: testSecret, nextSecret })
  await linked(a, stale)
})
