import { createPrivateKey, X509Certificate } from 'node:crypto'
import {
  copyFileSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { afterEach, beforeEach, expect, it, vi } from 'vitest'
import { parse } from 'yaml'
import { ApiClient } from '../../src/api/client/client.ts'
import { createAuthority, openAuthority } from '../../src/features/security/tls/authority.ts'
import { certifiableHost } from '../../src/model/hosts.ts'
import { OperatingError } from '../../src/model/operating-error.ts'
import { runAgainst } from './fake-node.ts'

let dir = ''
const at = (name: string) => path.join(dir, name)
const read = (name: string) => readFileSync(at(name), 'utf8')
const init = (line: string) => runAgainst('', ['init', dir, ...line.split(' ')])
// The hosts in these tests do not exist, so no request may leave.
const call = vi.spyOn(ApiClient.prototype, 'call')

beforeEach(async () => {
  call.mockResolvedValue({ token: 'the-token' })
  dir = mkdtempSync(path.join(tmpdir(), 'quorate-init-'))
  await init('--hosts a.test,b.test,c.test --aliases lb.test --port 7000')
})
afterEach(() => rmSync(dir, { recursive: true }))

it("gives the added node the first node's settings, its own identity and a certificate from the same CA", async () => {
  const edited = read('n1/cluster.yaml')
    .replace('registry:', '# Reviewed.\nregistry:\n  allowEnv: [TOKEN]')
    .replace('node:', 'node:\n  labels: { zone: a }')
  writeFileSync(at('n1/cluster.yaml'), `\uFEFF${edited.replaceAll('\n', '\r\n')}`)
  expect(await init('--add-node d.test')).toMatchObject({ code: 0 })
  expect(parse(read('n4/cluster.yaml'))).toEqual({
    ...parse(edited),
    cluster: {
      name: 'quorate',
      join: ['a.test:7001', 'b.test:7001', 'c.test:7001'],
      tokenFile: 'join.token',
      secretFile: 'secret',
    },
    node: { id: 'n4', dataDir: 'data' },
    advertise: { http: 'd.test:7000', peer: 'd.test:7001', raft: 'd.test:7002' },
  })
  expect(read('n4/cluster.yaml')).toContain('# Reviewed.')
  expect(read('n4/secret')).toBe(read('n1/secret'))
  expect(read('n4/join.token')).toBe('the-token\n')
  for (const name of ['key.pem', 'join.token', 'secret']) expect(statSync(at(`n4/${name}`)).mode & 0o777).toBe(0o600)
  const [leaf, ca] = ['n4/cert.pem', 'ca.pem'].map((name) => new X509Certificate(read(name)))
  expect([leaf.checkIssued(ca), leaf.verify(ca.publicKey)]).toEqual([true, true])
  expect(leaf.subjectAltName).toBe('DNS:d.test, DNS:lb.test, DNS:localhost, IP Address:127.0.0.1')
})

it('takes the next id and free ports, also if node directories were moved to their hosts', async () => {
  rmSync(at('n3'), { recursive: true })
  await init('--add-node c.test')
  await init('--add-node c.test')
  expect(['n4', 'n5'].map((id) => parse(read(`${id}/cluster.yaml`)).advertise.http)).toEqual([
    'c.test:7010',
    'c.test:7020',
  ])
})

it('writes the node and says how to get its token if the cluster does not answer', async () => {
  call.mockRejectedValue(new OperatingError('timeout', 'cannot connect'))
  const { code, stderr } = await init('--add-node d.test --node-id edge')
  expect([code, existsSync(at('edge/cert.pem')), existsSync(at('edge/join.token'))]).toEqual([0, true, false])
  expect(stderr).toContain(`quorate token create --out ${at('edge/join.token')}`)
})

it.each([
  ['--add-node 127.0.0.1', 'cannot reach each other'],
  ['--add-node d.test:6270', 'without a port'],
  ['--add-node d.test,e.test', 'takes one host'],
  ['--add-node d.test --node-id n2', 'already contains n2'],
  ['--add-node d.test --node-id ..', '--node-id must'],
  ['--add-node d.test --from n9', 'has only n1, n2, n3'],
  ['--add-node a.test --port 7002', 'another node on a.test uses'],
  ['--add-node d.test --hosts e.test', 'cannot be used with'],
  ['--from n1', 'need --add-node'],
  ['--add-node d.test', 'cannot sign with', () => copyFileSync(at('n1/key.pem'), at('ca-key.pem'))],
  ['--add-node d.test', 'ca-key.pem, as "quorate init" wrote it', () => rmSync(at('ca-key.pem'))],
  ['--add-node d.test', 'name the directory', () => rmSync(at('ca.pem'))],
  ['--add-node d.test', 'invalid YAML', () => writeFileSync(at('n1/cluster.yaml'), 'a: [')],
])('refuses %s: %s', async (line, message, prepare = () => {}) => {
  prepare()
  expect(await init(line)).toMatchObject({ code: 2, stderr: expect.stringContaining(message) })
  expect(existsSync(at('n4'))).toBe(false)
})

const certificate = (name: string) => new X509Certificate(read(name))
const names = () => readdirSync(dir, { recursive: true, encoding: 'utf8' }).sort()
const contents = () => names().flatMap((name) => (statSync(at(name)).isFile() ? [[name, read(name)]] : []))

it.each(['--renew', '--renew --new-ca'])('%s keeps the names and the old certificates', async (line) => {
  const before = Object.fromEntries(contents())
  const { suffix } = JSON.parse((await init(`${line} --json`)).stdout)
  expect(read('ca.pem') === before['ca.pem']).toBe(line === '--renew')
  for (const id of ['n1', 'n2', 'n3']) {
    const [old, leaf] = [new X509Certificate(before[`${id}/cert.pem`]), certificate(`${id}/cert.pem`)]
    expect([leaf.subject, leaf.subjectAltName]).toEqual([old.subject, old.subjectAltName])
    expect(leaf.serialNumber).not.toBe(old.serialNumber)
    expect(leaf.verify(certificate('ca.pem').publicKey)).toBe(true)
    expect(leaf.checkPrivateKey(createPrivateKey(read(`${id}/key.pem`)))).toBe(true)
    expect(read(`${id}/cert.pem`).endsWith(read('ca.pem'))).toBe(true)
    expect(read(`${id}/cert.pem${suffix}`)).toBe(before[`${id}/cert.pem`])
  }
  expect(names().filter((name) => name.includes('key.pem.'))).toEqual([])
  expect(read('ca-key.pem')).toContain(before['ca-key.pem'])
  expect(JSON.parse((await init('--renew --json')).stdout).suffix).toBe(`${suffix}-2`)
})

/** Gives all nodes certificates from a CA that ends in so many days. */
async function useCa(days: number, name = 'Quorate CA 1', nodes = ['n1', 'n2', 'n3']) {
  const then = Date.now() + (days - 3650) * 86_400_000
  const ca = await createAuthority(name, then)
  for (const id of nodes)
    writeFileSync(at(`${id}/cert.pem`), (await (await openAuthority(ca, then)).issue(id, ['a.test'])).cert)
  if (nodes.length < 3) return
  writeFileSync(at('ca.pem'), ca.cert)
  writeFileSync(at('ca-key.pem'), ca.key)
}

it.each([
  ['before then, repeat this with --new-ca', () => useCa(100)],
  ['n2 is not renewed', () => useCa(999, 'Corp', ['n2'])],
  ['c.test:7001 is not renewed', () => rmSync(at('n3'), { recursive: true })],
])('renews, and warns: %s', async (warning, prepare) => {
  await Promise.resolve(prepare())
  expect(await init('--renew')).toMatchObject({ code: 0, stderr: expect.stringContaining(warning) })
})

it.each([
  ['--renew', 'the CA in ca.pem expired on', () => useCa(-1)],
  ['--add-node d.test', 'the CA in ca.pem expired on', () => useCa(-1)],
  ['--renew', 'n3/cert.pem is from another CA', () => useCa(999, 'Quorate CA 2', ['n3'])],
  ['--renew', 'n3/cert.pem is not a PEM certificate', () => writeFileSync(at('n3/cert.pem'), '')],
  ['--renew', 'ca-key.pem, as "quorate init" wrote it', () => rmSync(at('ca-key.pem'))],
  ['--renew --new-ca', 'nothing was changed', () => mkdirSync(at('n3/cert.pem.new'))],
  ['--renew --hosts d.test', 'cannot be used with', () => {}],
  ['--new-ca', 'needs --renew', () => {}],
])('changes nothing for %s: %s', async (line, message, prepare) => {
  await Promise.resolve(prepare())
  const before = contents()
  expect(await init(line)).toMatchObject({ code: 2, stderr: expect.stringContaining(message) })
  expect(contents()).toEqual(before)
})

it.each(['::ffff:10.1.2.3', '[1:2:3:4:5:6:7.8.9.10]'])('certifies the address %s', async (address) => {
  rmSync(dir, { recursive: true })
  await init(`--hosts ${address},a.test --aliases ${address}`)
  await init('--add-node d.test')
  await init('--renew')
  const bare = address.replaceAll(/[[\]]/g, '')
  for (const id of ['n1', 'n2', 'n3']) expect(certificate(`${id}/cert.pem`).checkIP(bare)).toBe(bare)
})

it.each(['fe80::1%eth0', '10.1', '::0'])('refuses the alias %s, which clients could not match', async (alias) => {
  expect(await init(`--add-node d.test --aliases ${alias}`)).toMatchObject({
    code: 2,
    stderr: expect.stringContaining('expected a reachable host'),
  })
})

it('takes only hosts that clients read as they are written', () => {
  const refused = [
    '010.1.2.3',
    '0x7f.1',
    '1234',
    '256.1.1.1',
    '10.0.0.0/8',
    '*.a.test',
    'bücher.test',
    'a.test:1',
    `${'a'.repeat(64)}.test`,
  ]
  expect(refused.filter((host) => certifiableHost(host) !== null)).toEqual([])
  expect(['A_b.Test', '[2001:DB8:0:0:0:0:0:1]', '64:ff9b::192.0.2.1', '1::'].map(certifiableHost)).toEqual([
    'a_b.test',
    '2001:db8::1',
    '64:ff9b::c000:201',
    '1::',
  ])
})
