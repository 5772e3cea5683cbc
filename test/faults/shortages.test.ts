// A node without privileges on a small disk, in a small cgroup or with few processes. Only root can set those up.
import { execFileSync } from 'node:child_process'
import { existsSync, mkdirSync, readFileSync, rmdirSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { getPriority } from 'node:os'
import path from 'node:path'
import { describe, expect, it, onTestFinished } from 'vitest'
import { startLocalCluster } from '../../scripts/lib/local-cluster.ts'
import { hasAutogroups } from '../../src/process/resources/system/priority.ts'
import { cgroupsOf, readKernelFile } from '../../src/std/os/kernel-files.ts'
import { api, call, fixture, hostsOf } from '../e2e/server-api.ts'
import { waitFor } from '../wait.ts'
import { directoryWith } from '../sandbox/helpers.ts'

const fixtures = path.join(import.meta.dirname, '../fixtures')
const uid = 54_321
const mebibyte = 2 ** 20

/** A cgroup v1 below the test's own. Returns the shell command that joins a child of it, which has no limit itself. */
function cgroupWith(controller: 'cpu' | 'memory' | 'pids', file: string, limit: number): string {
  const directory = `${cgroupsOf(controller).directories.at(-1)}/quorate-test-${process.pid}`
  mkdirSync(`${directory}/leaf`, { recursive: true })
  writeFileSync(`${directory}/${file}`, String(limit))
  onTestFinished(async () => {
    await waitFor('an empty cgroup', () => readFileSync(`${directory}/leaf/tasks`, 'utf8') === '', 90_000)
    for (const each of [`${directory}/leaf`, directory]) rmdirSync(each)
  })
  return `echo $$ >${directory}/leaf/cgroup.procs`
}

async function nodeWith({ setUp = ':', diskSize = '', sandbox = true }) {
  const dir = directoryWith({})
  if (diskSize !== '') execFileSync('mount', ['-t', 'tmpfs', '-o', `size=${diskSize}`, 'none', dir])
  onTestFinished(() => {
    if (diskSize !== '') execFileSync('umount', ['--lazy', dir])
    rmSync(dir, { recursive: true })
  })
  const script = `${setUp}; chown -R ${uid} ${dir}; exec setpriv --reuid ${uid} --regid ${uid} --clear-groups "$@"`
  const entry = {
    ...fixture('greedy'),
    sandbox: sandbox && { read: [fixtures] },
    isolation: 'shared',
    timeoutMs: 120_000,
  } as const
  const servers = { hog: entry, neighbour: entry }
  const cluster = await startLocalCluster({
    nodes: 1,
    dir,
    servers,
    env: { HOME: '/nonexistent' },
    wrapper: ['bash', '-ec', script, 'node'],
  })
  onTestFinished(async () => {
    await cluster.stop()
  })
  const [node] = cluster.nodes
  for (const name of Object.keys(servers)) await hostsOf(node, name)
  async function ask(tool: string, input = {}): Promise<string> {
    const { body } = await call(node, tool, input)
    return body.error?.message ?? body.result.content[0].text
  }
  const alerts = async () => (await api(node, 'GET /alerts?state=all')).body.alerts
  async function expectOnlyHogStopped(): Promise<void> {
    expect(await ask('neighbour__count')).toBe('2')
    await waitFor('the alert', async () =>
      (await alerts()).some(({ rule, subject }) => rule === 'processes_evicted' && subject === 'hog'),
    )
    expect(JSON.stringify(await alerts())).not.toContain('neighbour')
    await waitFor('the restart', async () => (await ask('hog__count')) === '1')
  }
  return { node, ask, alerts, expectOnlyHogStopped }
}

const isRoot = process.getuid?.() === 0
const hasLegacyCgroups = isRoot && existsSync('/sys/fs/cgroup/memory/tasks')

describe.runIf(hasLegacyCgroups)('in 450 MiB of memory', () => {
  const start = (sandbox = true) =>
    nodeWith({ setUp: cgroupWith('memory', 'memory.limit_in_bytes', 450 * mebibyte), sandbox })

  it.each([
    ['a slow leak', 'allocate', { perSecond: 10 }, true],
    ['a leak at full speed', 'allocate', {}, true],
    ['a leak without a sandbox', 'allocate', { perSecond: 200 }, false],
    ['a full /tmp', 'write', { file: '/tmp/large' }, true],
    ['a full /dev/shm', 'write', { file: '/dev/shm/large', perSecond: 100 }, true],
  ])('%s ends its server, and not the larger one', async (name, tool, input, sandbox) => {
    const { ask, alerts, expectOnlyHogStopped } = await start(sandbox)
    expect(await ask('neighbour__allocate', { count: 180, holdSeconds: 3 })).toBe('1')
    expect(await ask(`hog__${tool}`, { count: 600, ...input })).toMatch(/server hog .* out of memory/)
    await expectOnlyHogStopped()
    if (name !== 'a slow leak') return
    expect(await alerts()).toContainEqual(expect.objectContaining({ subject: 'n1/memory/hog' }))
  })

  it('a server may fill the page cache', async () => {
    const { ask, alerts } = await start()
    expect(await ask('hog__write', { file: 'large', count: 600, perSecond: 200, holdSeconds: 3 })).toBe('1')
    expect(JSON.stringify(await alerts())).not.toContain('hog')
  })

  it('the kernel kills a server while the node is frozen, and the caller learns why', async () => {
    const { node, ask } = await start()
    const count = node.children().length
    const answer = ask('hog__allocate', { count: 600, perSecond: 100 })
    await waitFor('the growth', async () => (await api(node, 'GET /servers/hog')).body.load.memoryBytes > 50 * mebibyte)
    await node.kill('SIGSTOP')
    await waitFor('the kill', () => node.children().length < count, 60_000)
    await node.kill('SIGCONT')
    expect(await answer).toContain('was killed by the kernel because its node ran out of memory')
  })
})

describe.runIf(hasLegacyCgroups && hasAutogroups())('on one core', () => {
  const autogroupOf = (pid: number) => Number(readKernelFile(`/proc/${pid}/autogroup`).split(' ').at(-1))

  it.each(['session', 'cgroup'])('only the busy sandbox is lowered, in a %s', async (kind) => {
    const setUp = `taskset -pc 0 $$; ${kind === 'cgroup' ? cgroupWith('cpu', 'cpu.shares', 1024) : ':'}`
    const { node, ask } = await nodeWith({ setUp })
    const lowered = () =>
      node.children().filter(({ pid }) => (kind === 'cgroup' ? getPriority(pid) : autogroupOf(pid)) > 0)
    const answer = ask('hog__compute', { seconds: 4 })
    await waitFor('the lower priority', () => lowered().length === node.children().length / 2)
    expect(await answer).toBe('1')
    if (kind === 'session') await waitFor('the full priority', () => lowered().length === 0)
  })
})

describe.runIf(isRoot)('on a disk of 400 MB', () => {
  it.each([20, undefined])(
    'a download at %s MiB a second is stopped, and its server can delete it',
    async (perSecond) => {
      const { node, ask, expectOnlyHogStopped } = await nodeWith({ diskSize: '400m' })
      expect(await ask('neighbour__write', { file: 'large', count: 160, holdSeconds: 3 })).toBe('1')
      expect(await ask('hog__write', { file: 'large', count: 400, perSecond })).toMatch(
        /server hog .* out of disk space/,
      )
      expect((await api(node, 'PUT /kv/key', { value: 'kept' })).status).toBe(200)
      expect(statSync(path.join(node.dataDir, 'sandboxes/hog/large')).size).toBeGreaterThan(50 * mebibyte)
      await expectOnlyHogStopped()
      expect(await ask('hog__remove', { file: 'large' })).toBe('2')
      expect(await ask('hog__write', { file: 'large', count: 30 })).toBe('3')
      expect(readFileSync(node.logFile, 'utf8')).not.toContain('disk-full')
    },
  )
})

describe.runIf(hasLegacyCgroups)('with 300 processes', () => {
  it.each([
    ['cgroup', true, {}],
    ['cgroup', false, { orphans: true }],
    ['user', false, { detached: true }],
  ])(
    "a server that keeps starting children is stopped at the %s's limit (sandbox: %s, %j)",
    async (limit, sandbox, input) => {
      const setUp = limit === 'user' ? 'ulimit -u 300' : cgroupWith('pids', 'pids.max', 300)
      const { ask, expectOnlyHogStopped } = await nodeWith({ setUp, sandbox })
      expect(await ask('neighbour__spawn', { count: 130, holdSeconds: 3 })).toBe('1')
      expect(await ask('hog__spawn', { count: 400, holdSeconds: 10, ...input })).toMatch(
        /server hog .* out of processes/,
      )
      await expectOnlyHogStopped()
    },
  )
})
