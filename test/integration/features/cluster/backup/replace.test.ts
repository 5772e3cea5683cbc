import {
  chmodSync,
  chownSync,
  lchownSync,
  linkSync,
  existsSync,
  lstatSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import type * as fsPromises from 'node:fs/promises'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { afterEach, beforeEach, expect, it, vi } from 'vitest'
import { refuseUnfinished } from '../../../../../src/features/cluster/membership/joining/data-dir.ts'
import { realFiles } from '../../../../../src/std/os/files.ts'
import { runAgainst } from '../../../../cli/fake-node.ts'
import { savedCluster, savedSnapshot } from '../../../../fixtures/saved-snapshot.ts'

/** This many renames succeed. Every later one fails, as if the process had died there. */
const renames = vi.hoisted(() => ({ left: Infinity }))
vi.mock('node:fs/promises', async (importOriginal) => {
  const original = await importOriginal<typeof fsPromises>()
  const rename: typeof original.rename = async (from, to) => {
    if (renames.left === 0) throw new Error('it ends here')
    renames.left -= 1
    await original.rename(from, to)
  }
  return { ...original, rename }
})

let dir = ''
const at = (...names: string[]) => path.join(dir, ...names)
const read = (...names: string[]) => readFileSync(at(...names), 'utf8')
const [oldSecret, newSecret] = ['a', 'b'].map((letter) => letter.repeat(40))
const moved = ['raft/000003.log', 'snapshots/old', 'vote', 'blobs/old', 'answers/old', 'volumes/notes/old']
const kept = ['audit/old', 'calls/old', 'usage/old', 'tls/node.pem']

function write(name: string, content: string | Uint8Array): void {
  mkdirSync(path.dirname(at(name)), { recursive: true })
  writeFileSync(at(name), content, { mode: 0o600 })
}

function writeNode(): void {
  rmSync(at('data'), { recursive: true, force: true })
  for (const name of [...moved, ...kept]) write(`data/${name}`, name)
  write('data/raft/LOCK', '')
  write('data/backups/monday', savedSnapshot(2))
  const joined = { node: 'n1', clusterId: savedCluster, clusterName: 'quorate', secret: oldSecret, peers: [] }
  write('data/cluster.json', JSON.stringify(joined))
  write('data/secrets.json', JSON.stringify({ secret: oldSecret, knownIds: [] }))
  write('cluster.yaml', JSON.stringify({ node: { dataDir: at('data') } }))
  write('secret', newSecret)
}

beforeEach(() => {
  dir = mkdtempSync(path.join(tmpdir(), 'quorate-replace-'))
  writeNode()
})
afterEach(() => rmSync(dir, { recursive: true, force: true }))

const run = (...flags: string[]) =>
  runAgainst('http://127.0.0.1:1', ['snapshot', 'restore', at('data/backups/monday'), ...flags])
const replace = (...flags: string[]) => run('--config', at('cluster.yaml'), '--replace', ...flags)
const asides = () =>
  readdirSync(at('data'))
    .filter((name) => name.startsWith('before-restore-'))
    .toSorted()
const everything = () => readdirSync(at('data'), { recursive: true }).map(String).toSorted()

function expectRestored(): void {
  for (const name of moved) expect(read('data', asides()[0], name)).toBe(name)
  for (const name of kept) expect(read('data', name)).toBe(name)
  const present = ['raft/CURRENT', 'backups/monday', 'blobs/old', 'answers', 'founding'].map((name) =>
    existsSync(at('data', name)),
  )
  expect(present).toEqual([true, true, false, false, false])
}

it('moves the data aside, keeps what no backup holds, and says what to do next', async () => {
  const { code, stdout, stderr } = await replace('--json')
  expect([code, stderr]).toEqual([0, expect.stringContaining(`quorate start --config ${at('cluster.yaml')}`)])
  expectRestored()
  const { nodeId, clusterId, aside } = JSON.parse(stdout)
  expect([nodeId, aside]).toEqual(['n1', asides()[0]])
  expect(JSON.parse(read('data/cluster.json'))).toMatchObject({ clusterId, secret: oldSecret })
  expect(existsSync(at('data/secrets.json'))).toBe(true)
})

it('loses nothing wherever it is interrupted, and the same command completes it', async () => {
  let count = 0
  for (; ; count += 1) {
    writeNode()
    renames.left = count
    const { code } = await replace('--secret-file', at('secret'))
    renames.left = Infinity
    if (code === 0) break
    const mayStart = await refuseUnfinished(realFiles, at('data')).then(
      () => true,
      () => false,
    )
    expect(mayStart ? moved.filter((name) => !existsSync(at('data', name))) : []).toEqual([])
    expect(await replace('--secret-file', at('secret'))).toMatchObject({ code: 0 })
    expectRestored()
    expect(JSON.parse(read('data/cluster.json')).secret).toBe(newSecret)
    for (const name of ['cluster.json', 'secrets.json']) expect(read('data', asides()[0], name)).toContain(oldSecret)
  }
  expect(count).toBeGreaterThan(10)
}, 300_000)

it('leaves a configuration file and a secret file that lie in the data directory', async () => {
  write(
    'data/cluster.yaml',
    JSON.stringify({ node: { dataDir: at('data') }, cluster: { secretFile: at('data/keys/secret') } }),
  )
  write('data/keys/secret', oldSecret)
  expect(await run('--config', at('data/cluster.yaml'), '--replace')).toMatchObject({ code: 0 })
  expect(everything()).toEqual(expect.arrayContaining(['cluster.yaml', path.join('keys', 'secret')]))
})

const isRoot = process.geteuid?.() === 0

function giveToUser(): void {
  chmodSync(dir, 0o755)
  for (const name of ['', ...everything()]) lchownSync(at('data', name), 4242, 4243)
}

function plantLink(name: string, target: string): void {
  rmSync(at(name), { recursive: true, force: true })
  symlinkSync(at(target), at(name))
  lchownSync(at(name), 4242, 4243)
}

const recover = (...flags: string[]) => runAgainst('http://127.0.0.1:1', ['raft', 'recover', ...flags])
const ofRoot = () =>
  ['', ...readdirSync(at('root'), { recursive: true }).map(String)].toSorted().map((name) => {
    const stats = lstatSync(at('root', name))
    return [name, stats.uid, stats.isFile() && read('root', name)]
  })

it.runIf(isRoot).each(['data/founding', 'data/raft', 'data/snapshots', 'data/blobs', 'data'])(
  "as root, changes nothing through the user's link at %s",
  async (name) => {
    write('monday', savedSnapshot(2))
    const restore = ['snapshot', 'restore', at('monday'), '--config', at('cluster.yaml'), '--replace']
    expect(await runAgainst('', restore)).toMatchObject({ code: 0 })
    for (const each of ['precious', 'new/precious', 'stopped/precious', 'likeness/precious'])
      write(`root/${each}`, each)
    giveToUser()
    plantLink(name, 'root')
    const before = ofRoot()
    await recover('--data-dir', at('data'))
    await recover('--data-dir', at('data'), '--force-new-cluster', '--yes')
    await runAgainst('', restore)
    expect([ofRoot(), process.geteuid?.()]).toEqual([before, 0])
  },
)

it.runIf(isRoot)("as root, lets the user's file name only the user's directory", async () => {
  write('root/precious', 'precious')
  giveToUser()
  write('cluster.yaml', JSON.stringify({ node: { id: 'n1', dataDir: at('root') } }))
  chownSync(at('cluster.yaml'), 4242, 4243)
  const before = ofRoot()
  for (const { code, stderr } of [
    await replace('--secret-file', at('secret')),
    await recover('--config', at('cluster.yaml')),
  ])
    expect([code, stderr]).toEqual([2, expect.stringContaining('add --data-dir')])
  expect(ofRoot()).toEqual(before)
  expect(await replace('--data-dir', at('data'))).toMatchObject({ code: 0 })
})

it.runIf(isRoot)("as root, reads root's inputs, but not through the user's link", async () => {
  giveToUser()
  chownSync(at('data/backups/monday'), 0, 0)
  plantLink('data/copy', 'secret')
  expect((await replace('--secret-file', at('data/copy'))).stderr).toContain('cannot read --secret-file')
  expect(await replace('--secret-file', at('secret'))).toMatchObject({ code: 0 })
})

it.runIf(isRoot)(
  "as root, is not stopped by root's leftovers, and gives away no file that has a name elsewhere",
  async () => {
    write('root/precious', 'precious')
    chmodSync(dir, 0o755)
    chownSync(at('data'), 4242, 4243)
    linkSync(at('root/precious'), at('data/audit/link'))
    const before = ofRoot()
    expect(await replace()).toMatchObject({ code: 0 })
    expectRestored()
    expect(ofRoot()).toEqual(before)
  },
)

it('needs only the keys that it uses', async () => {
  const unused = {
    mcpServers: { a: { url: 'https://example.org', headers: { Authorization: '${TOKEN}' } }, b: { envFile: 'gone' } },
    auth: { apiKeys: [{ name: 'admin', key: '${ADMIN_KEY}' }] },
    listen: { http: '${HOST}:6270' },
    unknown: 1,
  }
  write('cluster.yaml', JSON.stringify({ ...unused, node: { dataDir: at('data'), labels: { zone: '${ZONE}' } } }))
  expect(await replace()).toMatchObject({ code: 0 })
  expect(await recover('--config', at('cluster.yaml'))).toMatchObject({ code: 0 })
  for (const node of [{ dataDir: '${DATA}' }, { datadir: at('data') }]) {
    write('cluster.yaml', JSON.stringify({ ...unused, node }))
    const { code, stderr } = await replace()
    expect([code, stderr]).toEqual([2, expect.stringMatching(/^[^\n]*node\.data[dD]ir[^\n]*\n$/)])
  }
})

it.runIf(isRoot)("as root, leaves every file with the directory's owner", async () => {
  giveToUser()
  for (const flags of [[], ['--secret-file', at('secret')]]) {
    expect(await replace(...flags)).toMatchObject({ code: 0 })
    const owners = everything().map((name) => lstatSync(at('data', name)))
    expect(new Set(owners.map(({ uid, gid }) => `${uid}:${gid}`))).toEqual(new Set(['4242:4243']))
  }
})

it('changes nothing when it refuses', async () => {
  const before = everything()
  const refusal = async (running: ReturnType<typeof run>) => {
    const { code, stderr } = await running
    expect([code === 0, everything()]).toEqual([false, before])
    return stderr
  }
  expect(await refusal(run('--replace'))).toContain('--replace needs --config')
  expect(await refusal(run())).toContain('give --data-dir and --node-id')
  expect(await refusal(run('--config', at('cluster.yaml')))).toContain('--replace')
  expect(await refusal(replace('--node-id', 'n2'))).toContain('belongs to node n1')
  write('cluster.yaml', JSON.stringify({ node: { dataDir: at('data') }, cluster: { secret: oldSecret } }))
  expect(await refusal(replace('--secret-file', at('secret')))).toContain('put that one in cluster.secret')
  write('data/backups/monday', savedSnapshot(2).subarray(0, 100))
  expect(await refusal(replace())).toContain('use another copy')
  write('cluster.yaml', JSON.stringify({ node: { id: 'n1', dataDir: 'no-such-folder' } }))
  expect(await refusal(replace())).toContain('run this where you start the node')
})
