import { decode, encode } from 'dns-packet'
import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { nameRefusal } from '../../../src/process/sandbox/egress-rules.ts'
import { mentionedHosts } from '../../../src/model/server/mentions.ts'
import { NameServer } from '../../../src/process/sandbox/name-server.ts'
import { AddressBook, planNetwork } from '../../../src/process/sandbox/network-plan.ts'

const none = { trusted: [], registered: [], bounds: [], denied: [] }

describe('hosts that an entry mentions', () => {
  it.each([
    [['postgresql+psycopg://me:p@ss@DB.corp/main'], {}, ['db.corp:5432']],
    [['--url=jdbc:mysql://db.corp:3307/main'], {}, ['db.corp:3307']],
    [[], { BROKERS: 'a.corp:9092,b.corp:9093' }, ['a.corp:9092', 'b.corp:9093']],
    [[], { PGHOST: 'db.corp', PGPORT: '5433', PORT: '3000' }, ['db.corp:5433']],
    [['--host', 'db.corp', '--port', '7000'], {}, ['db.corp:7000']],
    [['host=db.corp port=5433 dbname=a'], {}, ['db.corp:5433']],
    [['redis://[fd00::1]'], {}, ['[fd00::1]:6379']],
    [['12:30', 'constructor://a.corp', 'a.corp:99999'], {}, []],
  ])('%j %j', (args, env, expected) => {
    expect(mentionedHosts({ args, env }).map(({ name, port }) => `${name}:${port}`)).toEqual(expected)
  })

  it('assumes the usual ports of databases for a host without one', () => {
    expect(mentionedHosts({ args: [], env: { MYSQL_HOST: 'db.corp' } })).toContainEqual({
      name: 'db.corp',
      port: '3306',
    })
  })
})

describe('the plan of a network', () => {
  const plan = (trusted: string[], ...args: string[]) =>
    planNetwork({ ...none, trusted }, mentionedHosts({ args, env: {} }))
  const highPorts = ({ forwarded, names }: ReturnType<typeof plan>) =>
    forwarded
      .filter(({ port }) => port > 1023)
      .map(({ address, port }) => `${names.nameAt(address) ?? address} ${port}`)

  it("leaves the server's own loopback alone", () => {
    expect(highPorts(plan(['a.corp:8080'], 'http://localhost:3000', 'http://refused.corp:4000'))).toEqual([
      'a.corp 8080',
    ])
  })

  it('listens once on a port that a wildcard names', () => {
    expect(highPorts(plan(['a.corp:5432', '*.corp:5432', 'a.corp:0', 'a.corp:63128']))).toEqual(['0.0.0.0 5432'])
  })

  it.each([
    [['a.corp', 'localhost:8080', '127.0.0.1:8081'], []],
    [['10.0.0.1'], ['0.0.0.0/0']],
    [['*'], ['0.0.0.0/0']],
    [['[fd00::1]:5432'], ['fd00::1/128']],
  ])('routes for %j only %j', (trusted, routes) => {
    expect(plan(trusted).routes).toEqual(routes)
  })

  it('counts the listeners beyond its limit', () => {
    const { forwarded, omitted } = plan(Array.from({ length: 300 }, (_, index) => `a.corp:${2000 + index}`))
    expect([forwarded.length, omitted]).toEqual([256, 46])
  })

  it('never gives a forgotten address to another name', () => {
    const book = new AddressBook()
    const [fixed, first] = [book.fix('fixed.corp'), book.addressOf('first.corp')]
    const others = Array.from({ length: 20_000 }, (_, index) => book.addressOf(`n${index}.corp`))
    expect(new Set([fixed, first, ...others]).size).toBe(20_002)
    expect([book.nameAt(fixed), book.nameAt(first)]).toEqual(['fixed.corp', undefined])
  })
})

describe('names', () => {
  it.each([
    [{ trusted: ['a.corp:5432'] }, null],
    [{ trusted: ['a.corp'], denied: ['a.corp:443'] }, null],
    [{ registered: ['a.corp'], bounds: ['a.corp:5432'] }, null],
    [{ registered: ['a.corp'], bounds: ['b.corp'] }, 'add a.corp to registry.allowHosts'],
    [{ trusted: ['*'], denied: ['*.corp'] }, 'it is listed in sandbox.denyHosts'],
  ])('exist if any of their ports is allowed: %j', (rules, refusal) => {
    expect(nameRefusal('a.corp', { ...none, ...rules })).toBe(refusal)
  })

  it('are not given out for any damaged query', async () => {
    const server = new NameServer({ refusal: () => 'no', onRefused: () => undefined, addressOf: () => '127.64.0.1' })
    const query = encode({ type: 'query', id: 1, questions: [{ name: 'a.corp', type: 'A' }] })
    const damage = fc.array(fc.tuple(fc.nat(query.length - 1), fc.nat(255)), { maxLength: 4 })
    const property = fc.property(damage, async (changes) => {
      const damaged = Buffer.from(query)
      for (const [index, byte] of changes) damaged[index] = byte
      expect(
        await server.respond(damaged).then(
          (each) => each.readUInt16BE(6),
          () => 0,
        ),
      ).toBe(0)
    })
    await fc.assert(property, { numRuns: 2000 })
    expect(decode(await server.respond(query))).toMatchObject({ id: 1, rcode: 'NXDOMAIN' })
  })
})
