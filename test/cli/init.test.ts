import { X509Certificate } from 'node:crypto'
import { copyFileSync, existsSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { afterEach, beforeEach, expect, it, vi } from 'vitest'
import { parse } from 'yaml'
import { ApiClient } from '../../src/api/client/client.ts'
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
