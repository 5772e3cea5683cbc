/** The commands that repair a cluster from `quorate create`, after a mistake or a loss. */
import { execFileSync, spawnSync } from 'node:child_process'
import { X509Certificate } from 'node:crypto'
import {
  chmodSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { get } from 'node:https'
import path from 'node:path'
import { afterAll, expect, it, onTestFinished, vi } from 'vitest'
import { parse, stringify } from 'yaml'
import { builtCli } from '../../../scripts/lib/node-process.ts'
import { holdPorts, refuseOtherNodeAt } from '../../../src/cli/commands/setup/machine-checks.ts'
import { SavedLogins } from '../../../src/cli/saved-logins.ts'
import { loadConfig } from '../../../src/config/load.ts'
import { runAgainst } from '../../cli/fake-node.ts'
import { savedSnapshot } from '../../fixtures/saved-snapshot.ts'
import { waitFor } from '../../wait.ts'
import { tryCli } from '../built-cli.ts'
import { CreatedCluster } from '../created-cluster.ts'

const cluster = new CreatedCluster()
afterAll(() => cluster.close())

const until = (what: string, isDone: () => unknown) => waitFor(what, isDone, 90_000, 500)
const newLink = async (...flags: string[]) => (await cluster.json('token', 'create', ...flags)).link
const fileOf = (machine: string) => parse(cluster.read(machine, 'cluster.yaml'))
const canActAsUser =
  process.getuid?.() === 0 && spawnSync(process.execPath, [builtCli, '--version'], { uid: 4242, cwd: '/' }).status === 0

function edit(machine: string, change: (file) => void): void {
  const file = fileOf(machine)
  change(file)
  writeFileSync(cluster.at(machine, 'cluster.yaml'), stringify(file))
}

const outside = (name: string) => path.join(cluster.root, name)
const issuerAt = (machine: string) => new X509Certificate(cluster.read(machine, 'data/tls/node.pem')).issuer
const presents = (url: string, ca: string) =>
  new Promise((resolve) => {
    get(url, { ca, agent: false }, (response) => resolve(response.resume())).on('error', () => resolve(false))
  })
const restore = (machine: string, file: string, ...flags: string[]) =>
  cluster.run(
    ['snapshot', 'restore', file, '--config', cluster.at(machine, 'cluster.yaml'), '--replace', ...flags],
    machine,
  )

it(
  'commands repair a cluster after an interrupted create, a broken file, a lost CA and a lost disk',
  { timeout: 600_000 },
  async () => {
    await expectCreateFinished()
    await expectOtherHostRefused()
    await expectPastedLinkFound()
    await expectBrokenFileMovedAside()
    if (canActAsUser) await expectRootFollowsNoLink()
    await expectOldSecretRefused()
    await expectLoginSurvivesInterruption()
    await expectWarningOfFormerMember()
    await expectOwnCertificateKept()
  },
)

/** `create` finishes after an attempt that was interrupted before its last step. */
async function expectCreateFinished() {
  await cluster.create('a')
  await cluster.stop('a')
  renameSync(cluster.at('a', 'cluster.yaml'), cluster.at('a', 'cluster.yaml.creating'))
  expect((await cluster.create('a')).stderr).toContain('node n1 is ready')
  expect(await cluster.json('whoami')).toMatchObject({ principal: 'key:admin' })
}

/** `join` refuses a --host at which another machine's node answers. */
async function expectOtherHostRefused() {
  // On loopback, the port would be in use here too, so this asks the check itself.
  const port = await cluster.portOf('a')
  await expect(refuseOtherNodeAt({ host: '127.0.0.1', port }, '127.0.0.2')).rejects.toThrow('--host 127.0.0.2')
  const unused = await cluster.portOf('b')
  const release = await holdPorts('127.0.0.1', unused, false)
  await refuseOtherNodeAt({ host: '127.0.0.1', port: unused }, '127.0.0.2')
  await release()
}

/** `join` finds the link in a pasted command. */
async function expectPastedLinkFound() {
  const link = await newLink()
  const args = ['join', '-', cluster.at('b'), '--port', String(await cluster.portOf('b')), '--no-vote']
  expect((await cluster.launch('b', args, `sudo quorate join '${link}' --service\n`)).stderr).toContain(
    'node n2 is ready',
  )
}

/** `join --replace` keeps a file that needs a variable, and moves one aside that can never work. */
async function expectBrokenFileMovedAside() {
  const server = { url: 'http://127.0.0.1:1/mcp', headers: { Authorization: '${TOKEN}' } }
  await cluster.stop('b')
  edit('b', (file) => (file.mcpServers = { api: server }))
  // The node that follows in the foreground does need the variable.
  expect((await cluster.join('b', await newLink(), '--replace')).stderr).toMatch(/wrote .*TOKEN is not set/s)
  expect(fileOf('b').mcpServers).toEqual({ api: server })
  for (const text of [`${cluster.read('b', 'cluster.yaml')}\nunknown: 1`, 'a: [']) {
    writeFileSync(cluster.at('b', 'cluster.yaml'), text)
    const link = await newLink()
    expect(await cluster.join('b', link)).toMatchObject({ code: 2, stderr: expect.stringContaining('add --replace') })
    expect((await cluster.join('b', link, '--replace', '--no-vote')).stderr).toMatch(
      /moved the old configuration.*is ready/s,
    )
    await cluster.stop('b')
  }
}

/** `join --replace` as root follows no link of the node's user, and runs the node as that user. */
async function expectRootFollowsNoLink() {
  const precious = path.join(cluster.root, 'precious')
  mkdirSync(path.join(precious, 'stopped'), { recursive: true })
  writeFileSync(path.join(precious, 'stopped/file'), 'precious')
  chmodSync(cluster.root, 0o755)
  const plant = (name: string, target: string) => {
    symlinkSync(path.join(precious, target), cluster.at('b', name))
    execFileSync('chown', ['-hR', '4242:4242', cluster.at('b')])
  }
  const link = await newLink()
  plant('data/founding', '')
  for (const name of ['data/tls/node.pem.new', 'data/joining.key.new', 'cluster.yaml.new']) plant(name, 'stopped/file')
  const refused = await cluster.join('b', link, '--replace')
  expect(readFileSync(path.join(precious, 'stopped/file'), 'utf8')).toBe('precious')
  expect(refused).toMatchObject({ code: 1, stderr: expect.stringMatching(/founding is not a folder.*remove it/s) })
  rmSync(cluster.at('b', 'data/founding'))
  expect((await cluster.join('b', link, '--replace')).stderr).toMatch(/runs as the user with id 4242.*is ready/s)
  await cluster.stop('b')
  expect(readFileSync(path.join(precious, 'stopped/file'), 'utf8')).toBe('precious')
  const owners = readdirSync(cluster.at('b'), { recursive: true }).map(
    (name) => statSync(cluster.at('b', String(name))).uid,
  )
  expect(new Set(owners)).toEqual(new Set([4242]))
}

/** A secret that is not new gets no new CA, and a plain repeat says that it has changed nothing. */
async function expectOldSecretRefused() {
  await cluster.stop('a')
  await cluster.create('c')
  const rotate = (file: string, ...flags: string[]) => cluster.run(['secret', 'rotate', file, ...flags], 'c')
  expect(await rotate('second')).toMatchObject({ code: 0, stderr: expect.not.stringContaining('warning') })
  const before = issuerAt('c')
  for (const file of ['second', cluster.at('c', 'secret')])
    expect(await rotate(file, '--new-ca')).toMatchObject({
      code: 1,
      stderr: expect.stringContaining('a file that does not exist yet'),
    })
  expect(await rotate('second')).toMatchObject({
    code: 0,
    stderr: expect.stringMatching(/warning: .*nothing has changed/),
  })
  expect(issuerAt('c')).toBe(before)
}

/** A login still works if the command that replaces the CA ends before its last step. */
async function expectLoginSurvivesInterruption() {
  const before = issuerAt('c')
  const update = Reflect.get(SavedLogins.prototype, 'update')
  const isSwitching = (out) => out.stderr.includes('switching to the CA')
  const out = { stdout: '', stderr: '' }
  const spy = vi.spyOn(SavedLogins.prototype, 'update').mockImplementation(function (...args) {
    return isSwitching(out) ? Promise.reject(new Error('killed')) : update.apply(this, args)
  })
  onTestFinished(() => spy.mockRestore())
  const url = `https://127.0.0.1:${await cluster.portOf('c')}`
  const rotate = ['secret', 'rotate', outside('lost'), '--new-ca']
  expect((await runAgainst(url, rotate, { env: { HOME: outside('c') }, out })).stderr).toContain('killed')
  const ca = readFileSync(/switching to the CA in (.*)/.exec(out.stderr)[1], 'utf8')
  // The command was about to drop the old CA from the login, which is safe only now.
  expect(issuerAt('c') !== before && (await presents(url, ca))).toBeTruthy()

  // The repeat finishes the command, although the cluster has the secret by now. One more repeat is refused.
  expect(await cluster.run(rotate, 'c')).toMatchObject({
    code: 0,
    stderr: expect.stringContaining('quorate connect'),
  })
  expect(await cluster.run(rotate, 'c')).toMatchObject({ code: 1 })
  expect(await cluster.run(['secret', 'rotate', 'again', '--new-ca'], 'c')).toMatchObject({ code: 0 })
  const { caFile } = SavedLogins.of({ HOME: outside('c') }).find(url)
  expect(readFileSync(caFile, 'utf8').match(/BEGIN CERTIFICATE/g)).toHaveLength(1)
}

/** A restore warns while a former member answers, and needs nothing of a lost data directory. */
async function expectWarningOfFormerMember() {
  await cluster.run(['snapshot', 'save', outside('of-c')], 'c')
  rmSync(cluster.at('a', 'data'), { recursive: true })
  const { code, stderr } = await restore('a', outside('of-c'), '--secret-file', outside('c/again'))
  expect([code, stderr]).toEqual([
    0,
    expect.stringContaining(`a node answers at 127.0.0.1:${(await cluster.portOf('c')) + 1} (n1)`),
  ])
  expect(issuerAt('a')).toBe(issuerAt('c'))
}

/** A first node with its own certificate gets a new CA, and forms no cluster without its data. */
async function expectOwnCertificateKept() {
  await cluster.stop('c')
  await cluster.run(['init', outside('own'), '--hosts', '127.0.0.1'], 'c')
  edit('c', (file) => (file.tls = { certFile: outside('own/n1/cert.pem'), keyFile: outside('own/n1/key.pem') }))
  // Release 0.10.0 did not write it, so a start does.
  rmSync(cluster.at('c', 'origin.json'))
  writeFileSync(outside('c/key'), (await cluster.run(['key', 'print'], 'c')).stdout)
  await cluster.start('c')
  const env = {
    QUORATE_CA_FILE: outside('own/ca.pem'),
    QUORATE_API_KEY: readFileSync(outside('c/key'), 'utf8'),
    HOME: outside('own'),
  }
  const url = ['--url', `https://127.0.0.1:${await cluster.portOf('c')}`]
  await until('its readiness', async () => (await tryCli(['status', '--check', ...url], { env })).code === 0)
  const rotated = await tryCli(['secret', 'rotate', outside('third'), '--new-ca', ...url], { env })
  expect(rotated).toMatchObject({ code: 0, stderr: expect.stringContaining('keeps its own certificate') })
  await cluster.stop('c')
  rmSync(cluster.at('c', 'data'), { recursive: true })
  expect(await cluster.start('c')).toMatchObject({
    code: 2,
    stderr: expect.stringContaining('token create --replace n1'),
  })
  edit('c', (file) => (file.cluster.secretFile = outside('third')))
  const { config, warnings } = loadConfig({ file: cluster.at('c', 'cluster.yaml') })
  expect([config.cluster.bootstrapExpect, warnings]).toEqual([
    null,
    [expect.stringContaining('does not hold the data')],
  ])
}

it('a backup without a CA is restored on a node from create, and the printed steps add a machine', async () => {
  onTestFinished(async () => {
    for (const machine of ['d', 'e']) await cluster.stop(machine)
  })
  writeFileSync(outside('without-ca'), savedSnapshot(2))
  await cluster.create('d', '--aliases', 'mcp.example.org')
  await cluster.stop('d')
  const { stderr } = await restore('d', outside('without-ca'))
  expect(stderr).toMatch(/warning: this backup is from a cluster without a CA[^]*rotate FILE --new-ca[^]*token create/)
  await cluster.start('d')
  await until('its readiness', async () => (await cluster.run(['status', '--check'], 'd')).code === 0)
  expect(await cluster.run(['secret', 'rotate', 'FILE', '--new-ca'], 'd')).toMatchObject({ code: 0 })
  const { link } = JSON.parse((await cluster.run(['token', 'create', '--json'], 'd')).stdout)
  expect((await cluster.join('e', link)).stderr).toContain('is ready')
  expect(new X509Certificate(cluster.read('e', 'data/tls/node.pem')).checkHost('mcp.example.org')).toBeDefined()
})
