import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { createServer, type Server } from 'node:net'
import type { AddressInfo } from 'node:net'
import { mkdir, mkdtemp, readFile, readdir, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { encodeConfiguration, makeConfiguration } from '../../../src/cluster/raft/configuration.ts'
import type { Entry } from '../../../src/cluster/raft/entry.ts'
import { clusterCertificateFile } from '../../../src/config/cluster-certificate.ts'
import { encodeCommand } from '../../../src/features/cluster-state/command.ts'
import type { Command } from '../../../src/features/cluster-state/command.ts'
import { asJsonText } from '../../../src/std/json/json-text.ts'
import { LevelLogStore } from '../../../src/cluster/storage/level-log-store.ts'
import type { ClusterId, NodeId, ProposalId } from '../../../src/model/ids.ts'
import { FakeNode, runAgainst } from '../../cli/fake-node.ts'
import type { RunOptions } from '../../cli/fake-node.ts'

const cluster = '22222222-2222-4222-8222-222222222222' as ClusterId
const voters = ['n1', 'n2', 'n3'] as NodeId[]

let dir = ''
let node: FakeNode
let http = ''
let open: Server[] = []
beforeEach(async () => {
  dir = await mkdtemp(path.join(tmpdir(), 'quorate-recover-'))
  node = new FakeNode()
  http = (await node.open()).replace('http://', '')
})
afterEach(async () => {
  await node.close()
  for (const server of open) await new Promise((resolve) => server.close(resolve))
  open = []
  await rm(dir, { recursive: true, force: true })
})

/** A port that accepts connections and stays silent. */
async function listener(): Promise<string> {
  const server = createServer((socket) => socket.destroy())
  open.push(server)
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  return `127.0.0.1:${(server.address() as AddressInfo).port}`
}

function entry(index: number, kind: Entry['kind'], data: Uint8Array): Entry {
  return { index, term: 2, kind, id: '' as ProposalId, time: 1000 + index, data }
}

function command(index: number, what: Command): Entry {
  return entry(index, 'command', encodeCommand({ command: what, idempotencyKey: null }))
}

/** Node n1 of three: n2 was at these addresses; entries 3 and 4 set keys, and the last is not known to be committed. */
async function survivor({ peer = '', raft = '', isRecovering = false, learners = [] as NodeId[] } = {}): Promise<void> {
  const store = new LevelLogStore(dir)
  await store.open({ nodeId: 'n1' as NodeId })
  await store.writePromise({ clusterId: cluster, voters })
  const member = {
    node: 'n2' as NodeId,
    generation: 1,
    addresses: { http, peer, raft },
    labels: {},
    version: '1',
    startedAt: 1,
  }
  const write = (entries: readonly Entry[]): Promise<void> =>
    store.write({
      hardState: { term: 3, vote: 'n2' as NodeId, commit: 3, isRecovering },
      install: null,
      compact: null,
      truncateFrom: null,
      entries,
      sync: true,
    })
  await write([
    entry(1, 'configuration', encodeConfiguration({ ...makeConfiguration(cluster, voters), learners })),
    command(2, { kind: 'member-set', member }),
    command(3, { kind: 'kv-set', key: 'a', value: asJsonText('1'), expect: null }),
  ])
  await write([command(4, { kind: 'kv-set', key: 'b', value: asJsonText('2'), expect: null })])
  await store.close()
}

function recover(args: readonly string[] = [], options: RunOptions = {}): ReturnType<typeof runAgainst> {
  return runAgainst('http://127.0.0.1:1', ['raft', 'recover', '--data-dir', dir, ...args], options)
}

const force = ['--force-new-cluster', '--yes']
const leaderless = { id: 'n2', clusterId: cluster, role: 'follower', leader: null }
async function* typed(line: string): AsyncIterable<string> {
  yield line
}
const isUntouched = async (): Promise<boolean> => !(await readdir(dir)).some((name) => name.startsWith('before-'))

describe('raft recover without --force-new-cluster', () => {
  it("shows the node's data for comparing survivors, and changes nothing", async () => {
    await survivor()
    const { code, stdout, stderr } = await recover()
    expect(code).toBe(0)
    const lines = [
      'node\tn1',
      `cluster\t${cluster}`,
      'lastIndex\t4',
      'lastTerm\t2',
      'term\t3',
      'committed\t3',
      'keys\t2',
    ]
    for (const line of [...lines, `other\tn2 ${http} -`, 'voters\tn1 n2 n3']) expect(stdout.split('\n')).toContain(line)
    expect(stderr).toContain('nothing was changed. 2 of n1, n2, n3 are a quorum')
    expect(stderr).toContain('entries 4 to 4 are not known to be committed')
    expect([await isUntouched(), node.seen]).toEqual([true, []])
    const { stdout: json } = await recover(['--json'])
    expect(JSON.parse(json)).toMatchObject({ nodeId: 'n1', lastIndex: 4, doubts: [] })
  })

  it('says that a node that was recovering may lack acknowledged writes', async () => {
    await survivor({ isRecovering: true })
    node.answers.set('GET /v1/raft', { body: leaderless })
    expect((await recover()).stdout).toContain('doubt\tit was recovering when it was stopped')
    expect((await recover(force)).stderr).toContain('acknowledged writes that this node once had may be lost too')
  })

  it('names the directory of a running node', async () => {
    await survivor()
    // The lock is between processes.
    const script =
      "new (await import('level')).Level(process.argv[1]).open().then(() => { setInterval(() => {}, 1000); console.log('open') })"
    const running = spawn(process.execPath, ['--input-type=module', '-e', script, path.join(dir, 'raft')])
    await once(running.stdout, 'data')
    const { code, stderr } = await recover()
    running.kill()
    await once(running, 'exit')
    expect([code, stderr]).toEqual([1, expect.stringContaining(`a running node is using ${dir}: stop it`)])
    expect(stderr).not.toContain('likeness')
  })

  it('names a directory that holds no node', async () => {
    const { code, stderr } = await recover()
    expect([code, stderr]).toEqual([3, expect.stringContaining(`no node data in ${dir}`)])
    expect(await readdir(dir)).toEqual([])
  })

  it('reports damage, and changes no byte', async () => {
    await survivor()
    await damageLog()
    const before = await bytesIn(dir)
    const { code, stdout } = await recover()
    expect([code, stdout]).toEqual([0, expect.stringContaining('doubt\tits files are damaged: ')])
    expect(await bytesIn(dir)).toEqual(before)
  })
})

describe('raft recover --force-new-cluster', () => {
  it('refuses while a known or named member reports a leader', async () => {
    await survivor()
    node.answers.set('GET /v1/raft', { body: { ...leaderless, leader: 'n3' } })
    const { code, stderr } = await recover(force)
    expect([code, stderr]).toEqual([
      1,
      expect.stringContaining(`n2 is running at http://${http} and reports n3 as leader`),
    ])
    await rm(dir, { recursive: true })
    const url = `http://${http}`
    http = ''
    await survivor()
    const named = await recover([...force, '--peer', url])
    expect([named.code, named.stderr]).toEqual([1, expect.stringContaining('reports n3 as leader')])
    expect(await isUntouched()).toBe(true)
  })

  it("refuses while a member's listener accepts connections and it is not known to be leaderless", async () => {
    await survivor({ peer: await listener() })
    node.answers.set('GET /v1/raft', { status: 404, body: {} })
    const refused = await recover(force)
    expect([refused.code, refused.stderr]).toEqual([1, expect.stringContaining('n2 listens at 127.0.0.1:')])
    expect(await isUntouched()).toBe(true)
    node.answers.set('GET /v1/raft', { body: leaderless })
    expect((await recover(force)).code).toBe(0)
  })

  it('refuses while the other responding members form a quorum and can elect a leader', async () => {
    await survivor()
    node.answers.set('GET /v1/raft', { body: leaderless })
    const third = new FakeNode()
    const url = await third.open()
    third.answers.set('GET /v1/raft', { body: { ...leaderless, id: 'n3' } })
    const { code, stderr } = await recover([...force, '--peer', url])
    await third.close()
    expect([code, stderr]).toEqual([1, expect.stringContaining('n2, n3 are running and form a quorum of n1, n2, n3')])
    expect(await isUntouched()).toBe(true)
  })

  it('exits when it is interrupted while probing', async () => {
    await survivor()
    node.answers.set('GET /v1/raft', { body: leaderless })
    const interrupt = new AbortController()
    async function* silent(): AsyncIterable<string> {
      interrupt.abort()
      await new Promise(() => undefined)
      yield ''
    }
    const { code, stderr } = await recover(['--force-new-cluster'], { stdin: silent(), interrupt: interrupt.signal })
    expect([code, stderr]).toEqual([130, expect.stringContaining('interrupted; nothing was changed')])
    expect([await isUntouched(), (await readdir(dir)).includes('founding')]).toEqual([true, false])
  })

  it('ignores the leader of another cluster', async () => {
    await survivor()
    node.answers.set('GET /v1/raft', { body: { ...leaderless, leader: 'n3', clusterId: 'another' } })
    expect((await recover(force)).code).toBe(0)
  })

  it('names the learners among the nodes that must rejoin', async () => {
    await survivor({ learners: ['n4' as NodeId] })
    node.answers.set('GET /v1/raft', { body: leaderless })
    expect((await recover(['--force-new-cluster'])).stderr).toContain('other nodes (n2, n3, n4) must rejoin')
  })

  it('asks for confirmation, and changes nothing without it', async () => {
    await survivor()
    node.answers.set('GET /v1/raft', { body: leaderless })
    const refused = await recover(['--force-new-cluster'], { stdin: typed('yes\n') })
    expect([refused.code, await isUntouched()]).toEqual([2, true])
    expect(refused.stderr).toContain(`THIS ABANDONS CLUSTER ${cluster}`)
    const nothing = await recover(['--force-new-cluster'])
    expect([nothing.code, await isUntouched()]).toEqual([2, true])
    expect(nothing.stderr).toContain('--yes')
    expect((await recover(['--force-new-cluster'], { stdin: typed('n1\n') })).code).toBe(0)
    expect(await isUntouched()).toBe(false)
  })

  it('tells the other nodes of a cluster from "create" to join with a link, and to keep their directories', async () => {
    await survivor({ learners: ['n4' as NodeId] })
    await mkdir(path.dirname(clusterCertificateFile(dir)))
    await writeFile(clusterCertificateFile(dir), '')
    node.answers.set('GET /v1/raft', { body: leaderless })
    const { stderr } = await recover(force)
    expect(stderr).toMatch(/token create --uses 3\n.*\n +quorate join LINK DIR --replace\n/)
    expect(stderr).not.toMatch(/add-learner|empty/)
  })

  it("creates a one-node cluster from all of the node's entries, and keeps a copy of the old files", async () => {
    await survivor()
    node.answers.set('GET /v1/raft', { body: leaderless })
    const { code, stdout, stderr } = await recover(force)
    expect(code).toBe(0)
    expect(stderr).toContain('raft add-learner ID --promote')
    const founded = /^cluster\t(.*)$/gm
    const [, made] = [...stdout.matchAll(founded)].map((match) => match[1])
    expect(made).not.toBe(cluster)
    const now = JSON.parse((await recover(['--json'])).stdout) as Record<string, unknown>
    expect(now).toMatchObject({
      nodeId: 'n1',
      cluster: made,
      voters: ['n1'],
      keys: 2,
      others: [],
      lastTerm: 3,
      term: 3,
    })
    const before = path.join(dir, `before-recover-of-${cluster}`)
    const then = await runAgainst('', ['raft', 'recover', '--data-dir', before, '--json'])
    expect(JSON.parse(then.stdout)).toMatchObject({ cluster, lastIndex: 4, voters: ['n1', 'n2', 'n3'] })
  })
})

/** One bit in the last batch of LevelDB's write-ahead log. */
async function damageLog(): Promise<void> {
  const folder = path.join(dir, 'raft')
  const [name = ''] = (await readdir(folder)).filter((each) => each.endsWith('.log'))
  const bytes = await readFile(path.join(folder, name))
  const at = bytes.length - 20
  bytes.writeUInt8(bytes.readUInt8(at) ^ 1, at)
  await writeFile(path.join(folder, name), bytes)
}

/** Every file under the folder, by its path. */
async function bytesIn(folder: string): Promise<Map<string, string>> {
  const entries = await readdir(folder, { withFileTypes: true, recursive: true })
  const files = entries.filter((entry) => entry.isFile()).map((entry) => path.join(entry.parentPath, entry.name))
  return new Map(await Promise.all(files.sort().map(async (file) => [file, await readFile(file, 'hex')] as const)))
}
