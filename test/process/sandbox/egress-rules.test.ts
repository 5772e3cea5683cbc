import { describe, expect, it } from 'vitest'
import { addressRefusal, hostRefusal } from '../../../src/process/sandbox/egress-rules.ts'
import { hostAndPortOf } from '../../../src/model/hosts.ts'

const none = { trusted: [], registered: [], bounds: [], denied: [] }
const surroundings = {
  listeners: ['0.0.0.0:6270', '127.0.0.1:6271', '10.0.0.2:6272', 'n3.internal:6273'],
  localAddresses: ['127.0.0.1', '10.0.0.1'],
}

function refusal(url: string, addresses: string[], rules: object) {
  const [host, policy] = [hostAndPortOf(url), { ...none, ...rules }]
  return hostRefusal(host, policy) ?? addressRefusal(host, addresses, policy, surroundings)
}

describe('host names', () => {
  it.each([
    ['https://API.example.org.', 'api.example.org', null],
    ['https://a.b.example.org', '*.example.org', null],
    ['https://api.example.org:8443', 'api.example.org:8443', null],
    ['https://api.example.org', 'api.example.org:8443', 'add api.example.org to sandbox.allowHosts'],
    ['https://notexample.org:8443', '*.example.org', 'add notexample.org:8443 to sandbox.allowHosts'],
  ])('%s with %s', (url, pattern, expected) => {
    expect(refusal(url, ['93.184.216.34'], { trusted: [pattern] })).toBe(expected)
  })

  it('lets denyHosts win', () => {
    expect(refusal('https://a.example.org', [], { trusted: ['*'], denied: ['*.example.org'] })).toContain('denyHosts')
  })

  it('bounds a registered entry by registry.allowHosts', () => {
    const rules = { registered: ['a.org', 'b.org'], bounds: ['a.org'] }
    expect(refusal('https://a.org', [], rules)).toBeNull()
    expect(refusal('https://b.org', [], rules)).toBe('add b.org to registry.allowHosts')
  })
})

describe('addresses', () => {
  it.each(['169.254.169.254', '::ffff:169.254.169.254', '64:ff9b::a9fe:a9fe', 'fe80::1%eth0', 'fd00:ec2::254'])(
    'never allows a name that resolves to %s',
    (address) => {
      expect(refusal('http://a.org', ['93.184.216.34', address], { trusted: ['a.org'] })).toContain('link-local')
    },
  )

  it.each(['169.254.169.254', '2852039166', '0xa9.0xfe.0xa9.0xfe', '[::ffff:a9fe:a9fe]'])('never allows %s', (host) => {
    expect(refusal(`http://${host}`, [], { trusted: ['*', host] })).toContain('link-local')
  })

  it.each(['127.0.0.1', '127.9.9.9', '0.0.0.0', '::', '::1', '::ffff:127.0.0.1'])(
    'allows %s only to a file that names loopback',
    (address) => {
      expect(refusal('http://localhost:81', [address], { trusted: ['localhost:81'] })).toBeNull()
      expect(refusal('http://localhost:81', [address], { registered: ['localhost:81'] })).toContain('loopback')
      expect(refusal('http://localhost:81', [address], { trusted: ['*'] })).toContain('loopback')
      expect(refusal('http://a.org:81', [address], { trusted: ['a.org'] })).toContain('loopback')
    },
  )

  it.each([
    ['a.org:6270', '10.0.0.1'],
    ['localhost:6270', '::1'],
    ['localhost:6271', '0.0.0.0'],
    ['a.org:6272', '::ffff:10.0.0.2'],
    ['n3.internal:6273', '10.0.0.3'],
  ])("never allows the cluster's listener %s at %s", (host, address) => {
    expect(refusal(`http://${host}`, [address], { trusted: [host] })).toContain('own listeners')
  })

  it('allows a private address by name, but not through "*"', () => {
    expect(refusal('http://db.internal:6270', ['10.0.0.9'], { registered: ['db.internal'] })).toBeNull()
    expect(refusal('http://db.internal', ['10.0.0.9'], { registered: ['*'] })).toContain('only public addresses')
    expect(refusal('http://a.org', ['93.184.216.34'], { registered: ['*'] })).toBeNull()
  })
})
