import { expect, it } from 'vitest'
import { checkClock, hasOnlyIpv6, ownHost } from '../../src/cli/commands/setup/machine-checks.ts'

const interfaces = (addresses: Record<string, string[]>) =>
  Object.fromEntries(
    Object.entries(addresses).map(([name, list]) => [
      name,
      list.map((address) => ({ address, family: address.includes(':') ? 'IPv6' : 'IPv4', internal: name === 'lo' })),
    ]),
  )

it.each([
  [{ lo: ['127.0.0.1'], eth0: ['192.0.2.1', 'fe80::1', '2001:db8::1'], docker0: ['172.17.0.1'] }, '192.0.2.1'],
  [{ eth0: ['169.254.0.9', 'fe80::1', '2001:db8::1'] }, '2001:db8::1'],
])('takes the only suitable address of %j', (addresses, host) => {
  expect(ownHost(interfaces(addresses))).toBe(host)
})

it('lists the choices if there are several, and says what to do if there is none', () => {
  expect(() => ownHost(interfaces({ eth0: ['192.0.2.1'], wg0: ['198.51.100.1'] }))).toThrow(
    /--host 192.0.2.1 +\(eth0\)\n +--host 198.51.100.1 +\(wg0\)/,
  )
  expect(() => ownHost(interfaces({ lo: ['127.0.0.1'] }))).toThrow('add --host 127.0.0.1')
})

it('refuses a clock that was never set', () => {
  expect(() => checkClock(60_000)).toThrow('the clock of this machine says 1970-01-01')
})

it.each([
  [['2001:db8::1'], true],
  [['::1'], true],
  [['127.0.1.1', '2001:db8::1'], true],
  [['192.0.2.1', '2001:db8::1'], false],
  [['127.0.0.1', '::1'], false],
  [['127.0.1.1', 'fe80::1'], false],
  [[], false],
])('finds whether a name with the addresses %j needs an IPv6 listener', async (addresses, expected) => {
  expect(await hasOnlyIpv6('node.test', async () => addresses)).toBe(expected)
})
