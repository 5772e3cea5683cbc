import { chownSync, linkSync, readFileSync, rmSync, statSync, symlinkSync, writeFileSync } from 'node:fs'
import { randomBytes } from 'node:crypto'
import { describe, expect, it, onTestFinished } from 'vitest'
import { isSurelyDelegated, takeDelegation, TreeCgroup } from '../../../src/process/resources/system/cgroup.ts'
import { StoredBytes } from '../../../src/process/resources/system/stored-bytes.ts'
import { memorySupply, processSupply, readLimits } from '../../../src/process/resources/system/supplies.ts'
import { directoryWith } from '../../sandbox/helpers.ts'
import { waitFor } from '../../wait.ts'

function scratch(files: Record<string, string>): string {
  const root = directoryWith(files)
  onTestFinished(() => rmSync(root, { recursive: true }))
  return root
}

describe('supplies', () => {
  const machine = {
    'self/cgroup': '0::/unit/quorate-node',
    meminfo: 'MemTotal: 100 kB\nMemAvailable: 50 kB\n',
    loadavg: '0 0 0 1/200 9',
  }
  const readerOf = (files) => (file) =>
    ({ ...machine, ...files })[file.replace(/^\/(?:proc|sys\/fs\/cgroup)\//, '')] ?? ''
  const unit = {
    'unit/quorate-node/memory.max': 'max\n',
    'unit/memory.max': '1000\n',
    'unit/memory.current': '990\n',
    'unit/memory.stat': 'file 700\nshmem 400\ninactive_file 200\nactive_file 100\nslab_reclaimable 5\n',
  }
  const swap = { meminfo: `${machine.meminfo}SwapFree: 2 kB\n`, 'unit/memory.swap.current': '0\n' }
  const zfs = (size) => ({
    'spl/kstat/zfs/arcstats': `name   type data\nc_min   4    1000\nhdr_size   4    7\nsize   4    ${size}\n`,
  })
  const legacy = {
    'self/cgroup': '4:memory:/docker/1\n0::/',
    'memory/memory.usage_in_bytes': '900',
    'memory/memory.stat': 'total_inactive_file 50\n',
  }

  it.each([
    ['a machine', {}, { total: 102_400, free: 51_200 }],
    ["an ancestor's limit, where cache is free and a tmpfs is not", unit, { total: 1000, free: 315 }],
    ['a unit that may swap', { ...unit, ...swap, 'unit/memory.swap.max': 'max\n' }, { total: 1000, free: 2363 }],
    ['a unit that may not swap', { ...unit, ...swap, 'unit/memory.swap.max': '0\n' }, { total: 1000, free: 315 }],
    [
      'a unit with MemoryHigh',
      { ...unit, 'unit/memory.max': 'max\n', 'unit/memory.high': '900\n' },
      { total: 900, free: 215 },
    ],
    ['a unit with both limits', { ...unit, 'unit/memory.high': '2000\n' }, { total: 1000, free: 315 }],
    ['a machine with ZFS', zfs(9000), { total: 102_400, free: 59_200 }],
    ["a machine where ZFS's cache cannot shrink", zfs(500), { total: 102_400, free: 51_200 }],
    ["a unit, to which ZFS's cache is not charged", { ...unit, ...zfs(9000) }, { total: 1000, free: 315 }],
    ['cgroup v1', { ...legacy, 'memory/memory.limit_in_bytes': '1000' }, { total: 1000, free: 150 }],
    ['an unreadable use as unknown', { ...unit, 'unit/memory.stat': '' }, { total: 102_400, free: 51_200 }],
    ['another system', { meminfo: '' }, null],
  ])('reads the memory of %s', (_, files, supply) => {
    const read = readerOf(files)
    expect(memorySupply(readLimits(read), read)).toEqual(supply)
  })

  it.each([
    ['a machine', { 'sys/kernel/pid_max': '1000\n' }, { total: 1000, free: 800 }],
    ['a unit', { 'unit/pids.max': '100\n', 'unit/pids.current': '30\n' }, { total: 100, free: 70 }],
    ['a user', { 'self/limits': 'Max processes   150   300   processes\n' }, { total: 150, free: 110 }],
  ])('reads the processes of %s', (_, files, supply) => {
    const read = readerOf(files)
    expect(processSupply(readLimits(read), read, () => 40)).toEqual(supply)
  })
})

it("sums each server's files, without following links or counting a file twice", async () => {
  const folders = ['sandboxes/Ab', 'sandboxes/Ab+2@user/deep', 'packages/+ab/1', 'volumes/other', 'raft']
  const root = scratch(Object.fromEntries(folders.map((each) => [`${each}/file`, randomBytes(2 ** 20)])))
  symlinkSync(`${root}/raft`, `${root}/sandboxes/Ab/link`)
  linkSync(`${root}/sandboxes/Ab/file`, `${root}/sandboxes/Ab/again`)
  const stored = new StoredBytes(root)
  await waitFor('the sizes', () => stored.latest().size > 0)
  expect(
    Object.fromEntries(Array.from(stored.latest(), ([server, bytes]) => [server, Math.round(bytes / 2 ** 20)])),
  ).toEqual({ Ab: 3, other: 1 })
})

// A directory stands in for the cgroup file system, so these tests check what the node writes and not what the kernel
// does.
describe.runIf(process.platform === 'linux')('cgroups', () => {
  const all = ['cpu', 'memory', 'pids']

  it.each([
    ['cpu io memory pids', '+cpu +memory +pids'],
    ['memory', '+memory'],
  ])('uses the parent of a leaf named quorate-node, with %s', (offered, enabled) => {
    const root = scratch({ 'cgroup.controllers': offered })
    expect(takeDelegation(`${root}/quorate-node`, all)?.directory).toBe(`${root}/quorate-servers`)
    for (const each of [root, `${root}/quorate-servers`])
      expect(readFileSync(`${each}/cgroup.subtree_control`, 'utf8')).toBe(enabled)
  })

  it("moves the node into a leaf only if the cgroup is its user's and holds no other process", () => {
    const root = scratch({ 'cgroup.controllers': 'memory', 'cgroup.procs': `${process.pid}\n${process.ppid}\n` })
    if (process.getuid?.() === 0) chownSync(root, 1000, 1000)
    const { uid } = statSync(root)
    expect(takeDelegation(root, all, uid)).toBeNull()
    writeFileSync(`${root}/cgroup.procs`, `${process.pid}\n`)
    expect(takeDelegation(root, all, uid + 1)).toBeNull()
    expect(takeDelegation(root, ['cpu'], uid)).toBeNull()
    expect(takeDelegation(root, all, uid)?.controllers).toEqual(['memory'])
    expect(readFileSync(`${root}/quorate-node/cgroup.procs`, 'utf8')).toBe(String(process.pid))
  })

  it("does not take a cgroup of the user's own service manager for a delegation", () => {
    expect(isSurelyDelegated(`${scratch({ 'app.service/cgroup.procs': '' })}/app.service`)).toBe(false)
  })

  it('keeps sandbox.memory under a higher ceiling, and tells why the kernel has killed', () => {
    const cgroup = new TreeCgroup(scratch({}), 1024)
    const causeOf = (events: string) => (writeFileSync(`${cgroup.directory}/memory.events`, events), cgroup.killedFor)
    writeFileSync(`${cgroup.directory}/memory.current`, '300')
    writeFileSync(`${cgroup.directory}/memory.stat`, 'active_file 200')
    cgroup.allowMore('memory', 4096)
    expect(readFileSync(`${cgroup.directory}/memory.max`, 'utf8')).toBe('1024')
    expect(['oom 1\noom_kill 0', 'oom 1\noom_kill 3', 'oom 0\noom_kill 1'].map(causeOf)).toEqual([
      null,
      'limit',
      'shortage',
    ])
    cgroup.allowMore('memory', 512)
    expect(readFileSync(`${cgroup.directory}/memory.max`, 'utf8')).toBe('612')
    expect(causeOf('oom 1\noom_kill 3')).toBe('shortage')
  })
})
