import { X509Certificate } from 'node:crypto'
import { mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { Client } from '@modelcontextprotocol/sdk/client/index.js'
import { StdioClientTransport } from '@modelcontextprotocol/sdk/client/stdio.js'
import { Agent, request } from 'undici'
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest'
import { parse } from 'yaml'
import { freePorts } from '../../../scripts/lib/free-ports.ts'
import { builtCli } from '../../../scripts/lib/node-process.ts'
import { createAuthority, openAuthority } from '../../../src/features/security/tls/authority.ts'
import { waitFor } from '../../wait.ts'
import { fixture } from '../server-api.ts'
import { execCli } from '../built-cli.ts'

// `quorate dev` runs a configuration that `quorate init` wrote.
const dir = mkdtempSync(path.join(tmpdir(), 'quorate-https-'))
const at = (name: string) => path.join(dir, name)
const read = (name: string) => readFileSync(at(name), 'utf8')
const env: Record<string, string> = {}
const quorate = (args: string[], more = {}) => execCli(args, { cwd: dir, env: { ...env, ...more } })
const logged = (event: string) => read('data/n1/node.log').split(event).length - 1
const reloads = () => logged('certificate-reloaded')
let dev: ReturnType<typeof quorate>

beforeAll(async () => {
  await quorate(['init', '.'])
  const [http, peer, raft] = (await freePorts(3)).map((port) => `127.0.0.1:${port}`)
  const config = {
    ...parse(read('n1/cluster.yaml')),
    listen: { http, peer, raft },
    mcpServers: { echo: { ...fixture('echo'), sandbox: false, isolation: 'auto' } },
  }
  writeFileSync(at('dev.json'), JSON.stringify(config))
  env['QUORATE_API_KEY'] = read('admin.key').trim()
  dev = quorate(['dev', '--nodes', '1', '--config', 'dev.json'])
  let output = ''
  dev.child.stdout?.on('data', (text) => (output += text))
  await Promise.race([dev, waitFor('dev to be ready', () => output.includes('try:'), 60_000)])
  Object.assign(env, { QUORATE_URL: /https:\S+/.exec(output)?.[0], QUORATE_CA_FILE: at('ca.pem') })
}, 90_000)

afterAll(async () => {
  dev.child.kill()
  await dev
  rmSync(dir, { recursive: true })
})

it('keeps the generated keys private and never overwrites them', async () => {
  for (const name of ['admin.key', 'ca-key.pem', 'n2/secret', 'n3/key.pem'])
    expect(statSync(at(name)).mode & 0o777).toBe(0o600)
  await expect(quorate(['init', '.'])).rejects.toThrow('already contains')
  expect(read('admin.key').trim()).toBe(env['QUORATE_API_KEY'])
})

it('serves the CLI, and explains a missing CA or the wrong scheme', async () => {
  expect((await quorate(['secret', 'status'])).stdout).toContain('n1')
  await expect(quorate(['status'], { QUORATE_CA_FILE: '' })).rejects.toThrow('set QUORATE_CA_FILE')
  await expect(quorate(['status', '--url', env['QUORATE_URL'].replace('https', 'http')])).rejects.toThrow(
    'requires TLS',
  )
})

it('bridges a stdio client', async () => {
  const client = new Client({ name: 'test', version: '1' })
  onTestFinished(() => client.close())
  await client.connect(
    new StdioClientTransport({ command: process.execPath, args: [builtCli, 'stdio'], env, stderr: 'ignore' }),
  )
  await waitFor('the tools', async () => (await client.listTools()).tools.length > 0)
  expect(await client.callTool({ name: 'echo__pid' })).toMatchObject({
    structuredContent: { pid: expect.any(Number) },
  })
})

it('warns of a certificate that ends in a week, until it is renewed', async () => {
  const earlier = reloads()
  const status = async () => JSON.parse((await quorate(['status', '--json'])).stdout)
  const authority = await openAuthority(
    { cert: read('ca.pem'), key: read('ca-key.pem') },
    Date.now() - 723 * 86_400_000,
  )
  writeFileSync(at('n1/cert.pem'), await authority.renew(new X509Certificate(read('n1/cert.pem'))))
  await waitFor('the alert', () => read('data/n1/node.log').includes('certificate_expiring'))
  expect(await status()).toMatchObject({
    alerts: expect.arrayContaining([expect.objectContaining({ rule: 'certificate_expiring', subject: 'n1' })]),
    warnings: expect.arrayContaining([expect.stringContaining('the certificate of node n1 expires on')]),
  })
  await quorate(['init', '.', '--renew'])
  await waitFor('the renewal', () => reloads() === earlier + 2)
  expect(JSON.stringify(await status())).not.toContain('certificate')
})

it('reloads the certificate once both files match, and keeps open connections', async () => {
  const authority = await createAuthority('next', Date.now())
  const { cert, key } = await authority.issue('n1', ['127.0.0.1'])
  const [before, after] = [read('ca.pem'), authority.cert].map((ca) => new Agent({ connect: { ca }, connections: 1 }))
  onTestFinished(async () => {
    await Promise.all([before.destroy(), after.destroy()])
  })
  const health = async (dispatcher: Agent) =>
    (await request(`${env['QUORATE_URL']}/healthz`, { dispatcher })).body.text()

  const originals = ['n1/cert.pem', 'n1/key.pem'].map((name) => [at(name), read(name)])
  onTestFinished(async () => {
    const count = reloads()
    for (const [file, text] of originals) writeFileSync(file, text)
    await waitFor('the original certificate', () => reloads() > count)
  })

  const failures = logged('certificate-reload-failed')
  writeFileSync(at('n1/cert.pem'), cert)
  await waitFor('the mismatch', () => logged('certificate-reload-failed') > failures)
  expect(await health(before)).toBe('ok')
  await expect(health(after)).rejects.toThrow('certificate')

  const earlier = reloads()
  writeFileSync(at('n1/key.pem'), key)
  await waitFor('the reload', () => reloads() > earlier)
  expect([await health(before), await health(after)]).toEqual(['ok', 'ok'])
})
