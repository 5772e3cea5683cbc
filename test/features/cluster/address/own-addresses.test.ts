import { expect, it } from 'vitest'
import { OwnAddresses } from '../../../../src/features/cluster/address/own-addresses.ts'
import { nodeAddresses } from '../../../../src/features/security/tls/node-addresses.ts'
import { silentLog } from '../../../../src/std/log/log.ts'

/** A machine that keeps its record across the starts of its node. */
function machine(host = '192.0.2.1', { voter = true, record = '', http = '' } = {}) {
  const files = {
    readFile: async () => Buffer.from(record),
    writeFile: async (_: string, text: string) => void (record = text),
  }
  const config = { ...nodeAddresses(host, 6270), node: { dataDir: 'data', voter } }
  if (http !== '') config.advertise = { ...config.advertise, http }
  return async (addresses: string[] | null, { isNew = false, isUnreached = false, isShared = false } = {}) => {
    const eth0 = addresses?.map((address) => ({ address, family: address.includes(':') ? 'IPv6' : 'IPv4' }))
    const interfaces = () => (eth0 === undefined ? null : { eth0 })
    const own = await OwnAddresses.open({
      node: 'n1',
      config,
      interfaces,
      isNew,
      isUnreached: () => isUnreached,
      sharesHttpAddress: () => isShared,
      files,
      log: silentLog,
    })
    const finding = own?.check() ?? null
    await own?.close()
    return { own, finding }
  }
}

it('reports an address only if an interface has had it', async () => {
  const startWith = machine()
  expect((await startWith(['10.0.0.1'])).finding).toBeNull()
  expect((await startWith(['10.0.0.1', '192.0.2.1'])).finding).toBeNull()
  expect((await startWith(['10.0.0.1'])).finding).toEqual({
    message: 'n1 advertises 192.0.2.1, but its machine no longer has that address.',
    advice: expect.stringContaining('put 10.0.0.1 in advertise.http, advertise.peer, advertise.raft. Then'),
  })
  expect((await startWith(['2001:db8::1'])).finding.advice).toContain('replace 0.0.0.0 with [::]')
  expect((await startWith([])).finding.advice).toContain('Check the network')
  expect((await startWith(null)).finding).toBeNull()
})

it('asks the other voters only about a directory that was in use before addresses were recorded', async () => {
  const [upgraded, behindNat] = [machine(), machine()]
  expect((await upgraded(['10.0.0.1'])).finding).toBeNull()
  expect((await upgraded(['10.0.0.1'], { isUnreached: true })).finding.message).toContain('no other voter can connect')
  await behindNat(['10.0.0.1'], { isNew: true })
  expect((await behindNat(['10.0.0.1'], { isUnreached: true })).finding).toBeNull()
})

it('compares IPv6 addresses in any spelling, and only warns of a node that may not vote', async () => {
  const startWith = machine('2001:DB8:0::1', { voter: false })
  await startWith(['2001:db8::1'])
  expect((await startWith(['2001:db8::2'])).finding).toMatchObject({ severity: 'warning' })
})

it('has nothing to check for a name or a loopback address, and survives a damaged record', async () => {
  for (const host of ['node.test', '127.0.0.2', '::1']) expect((await machine(host)([])).own).toBeNull()
  for (const record of ['["192.', '{}']) expect((await machine('192.0.2.1', { record })([])).finding).toBeNull()
})

it('does not report the loss of a floating address that other members advertise too', async () => {
  const startWith = machine('192.0.2.1', { http: '192.0.2.100:6270' })
  await startWith(['192.0.2.1', '192.0.2.100'])
  expect((await startWith(['192.0.2.1'])).finding.message).toContain('192.0.2.100')
  expect((await startWith(['192.0.2.1'], { isShared: true })).finding).toBeNull()
  expect((await startWith(['192.0.2.9'], { isShared: true })).finding.message).toContain('advertises 192.0.2.1,')
})

it('forgets an address once a NAT has forwarded a request for it', async () => {
  const startWith = machine('192.0.2.1', { record: '["192.0.2.1"]' })
  const { own } = await startWith(['10.0.0.1'])
  const arrive = (host: string, localAddress: string) =>
    own.requestArrived({ headers: { host }, socket: { localAddress } })
  arrive('127.0.0.1:6270', '127.0.0.1')
  arrive('192.0.2.1:6270', '::ffff:192.0.2.1')
  expect(own.check()).not.toBeNull()
  arrive('192.0.2.1:6270', '10.0.0.1')
  expect(own.check()).toBeNull()
  await own.close()
  expect((await startWith(['10.0.0.1'])).finding).toBeNull()
})
