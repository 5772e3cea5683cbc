/** Scheduled backups and `snapshot restore --replace` on a cluster from `quorate create`. */
import { execFileSync } from 'node:child_process'
import { X509Certificate } from 'node:crypto'
import { appendFileSync, copyFileSync, existsSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { afterAll, expect, it } from 'vitest'
import { repositoryRoot } from '../../../scripts/lib/node-process.ts'
import { waitFor } from '../../wait.ts'
import { CreatedCluster } from '../created-cluster.ts'

const cluster = new CreatedCluster()
afterAll(() => cluster.close())

const outside = (name: string) => path.join(cluster.root, name)
const until = <Value>(what: string, probe: () => Value) => waitFor(what, probe, 90_000)
const urlOf = async (machine: string) => `https://127.0.0.1:${await cluster.portOf(machine)}`
const backupsOf = (machine: string) =>
  readdirSync(cluster.at(machine, 'data/backups'))
    .filter((name) => name.endsWith('.snapshot'))
    .toSorted()
const restore = (machine: string, file: string, ...flags: string[]) =>
  cluster.run(
    ['snapshot', 'restore', file, '--config', cluster.at(machine, 'cluster.yaml'), '--replace', ...flags],
    machine,
  )

async function must(args: string[], machine = 'a'): Promise<string> {
  const { code, stdout, stderr } = await cluster.run(args, machine)
  expect(code, `${args.join(' ')}: ${stderr}`).toBe(0)
  return stdout.trim()
}

const hasVoters = (ids: string) => cluster.until('/raft', ({ voters }) => voters.join(' ') === ids)

async function write(text: string): Promise<void> {
  await must(['kv', 'put', 'day', JSON.stringify(text)])
  const folder = mkdtempSync(outside('volume-'))
  writeFileSync(path.join(folder, 'note'), text)
  execFileSync('tar', ['-cf', outside('in.tar'), '-C', folder, 'note'])
  await must(['server', 'volume', 'import', 'notes', outside('in.tar')])
}

async function dataAt(node: string, machine = 'a'): Promise<string[]> {
  const url = ['--url', await urlOf(node)]
  await must(['server', 'volume', 'export', 'notes', outside('out.tar'), '--force', ...url], machine)
  const note = execFileSync('tar', ['-xOf', outside('out.tar'), 'note'], { encoding: 'utf8' })
  return [JSON.parse(await must(['kv', 'get', 'day', ...url], machine)), note]
}

it(
  'a cluster makes backups, and is restored from one on its own machines and on a new one',
  { timeout: 600_000 },
  async () => {
    await expectRestoreInPlace()
    await expectAlertOfFailedBackup()
    await expectRestoreOnNewMachine()
  },
)

/** Restores a scheduled backup with one command, and the other machines join again. */
async function expectRestoreInPlace() {
  const { link } = await cluster.create('a')
  await until('the backup of one node', () => existsSync(cluster.at('a', 'data/backups')) && backupsOf('a').length > 0)
  copyFileSync(cluster.at('a', 'data/backups', backupsOf('a')[0]), outside('alone'))
  for (const machine of ['b', 'c']) await cluster.join(machine, link)
  await hasVoters('n1 n2 n3')
  const args = [path.join(repositoryRoot, 'test/fixtures/volume-server.mjs')]
  const servers = { notes: { command: process.execPath, args, sandbox: false, volume: true } }
  appendFileSync(cluster.at('a', 'cluster.yaml'), `mcpServers: ${JSON.stringify(servers)}\n`)
  await must(['config', 'reload', '--node', 'n1'])
  await cluster.until('/servers', ({ servers }) => servers.some(({ name }) => name === 'notes'))
  await write('monday')
  await until('a first backup on each node', () => ['a', 'b', 'c'].every((machine) => backupsOf(machine).length > 0))

  await must(['secret', 'rotate', outside('secret')])
  const { secretIds } = await cluster.json('snapshot', 'save', outside('by-hand'))
  const name = await until('a backup with the new secret', () =>
    backupsOf('a').find((each) => each.includes(secretIds[0])),
  )
  const file = cluster.at('a', 'data/backups', name)
  copyFileSync(file, outside('backup'))
  await write('tuesday')
  expect((await restore('a', file)).stderr).toContain('a running node is using')
  expect(await dataAt('b')).toEqual(['tuesday', 'tuesday'])

  // The first backup knows no other member, but the node's data does.
  await cluster.stop('a', 'SIGTERM')
  const early = await restore('a', outside('alone'), '--secret-file', cluster.at('a', 'secret'))
  expect(early.stderr).toMatch(/may still be running: .*\(n2\).*\(n3\)[^]*1\. stop the node[^]*token create --uses 2/)

  for (const machine of ['b', 'c']) await cluster.stop(machine, 'SIGTERM')
  const { code, stderr } = await restore('a', file, '--secret-file', outside('secret'))
  expect([code, stderr]).toEqual([
    0,
    expect.stringMatching(/start --config[^]*token create --uses 2[^]*join LINK DIR --replace/),
  ])
  expect(stderr).not.toMatch(/sign in again|colleagues|may still be running/)
  await cluster.start('a')
  await hasVoters('n1')
  const again = (await cluster.json('token', 'create', '--uses', '2')).link
  for (const machine of ['b', 'c'])
    expect(await cluster.join(machine, again, '--replace')).toMatchObject({ code: null })
  await hasVoters('n1 n2 n3')
  for (const machine of ['a', 'b', 'c']) expect(await dataAt(machine)).toEqual(['monday', 'monday'])
  expect(backupsOf('a')).toContain(name)
}

/** Tells every node when the backup of one fails. */
async function expectAlertOfFailedBackup() {
  await cluster.stop('c', 'SIGTERM')
  rmSync(cluster.at('c', 'data/backups'), { recursive: true })
  writeFileSync(cluster.at('c', 'data/backups'), '')
  await cluster.start('c')
  await cluster.until('/alerts', ({ alerts }) => alerts.some(({ rule }) => rule === 'backup_failed'))
  const { alerts } = await cluster.json('alert', 'list', '--rule', 'backup_failed', '--url', await urlOf('a'))
  expect(alerts).toMatchObject([{ subject: 'n3', message: expect.stringContaining('cannot use') }])
}

/** Restores on a new machine from only a backup and the secret. */
async function expectRestoreOnNewMachine() {
  for (const machine of ['a', 'b', 'c']) await cluster.stop(machine)
  await cluster.create('d')
  await cluster.stop('d', 'SIGTERM')
  expect((await restore('d', outside('backup'))).stderr).toContain('add --secret-file')
  const { code, stderr } = await restore('d', outside('backup'), '--secret-file', outside('secret'))
  expect([code, stderr]).toEqual([0, expect.stringContaining(`${cluster.at('d', 'secret')} holds another secret`)])
  expect(stderr).toMatch(/colleagues.*\n +quorate key print/)
  // The certificate is there before the start, so the printed sign-in works at the first attempt.
  const issuerAt = (machine: string) => new X509Certificate(cluster.read(machine, 'data/tls/node.pem')).issuer
  expect(issuerAt('d')).toBe(issuerAt('a'))
  await cluster.start('d')
  const [, connect] = /key print \| .*?(connect .*) -$/m.exec(stderr)
  writeFileSync(outside('key'), await must(['key', 'print'], 'd'))
  await must([...connect.split(' '), outside('key')], 'd')
  const { link } = JSON.parse(await must(['token', 'create', '--json'], 'd'))
  expect(await cluster.join('e', link)).toMatchObject({ code: null })
  expect(await dataAt('d', 'd')).toEqual(['monday', 'monday'])
}
