import { expect, it } from 'vitest'
import { cpuQuota, pressureOf } from '../../../src/std/os/machine-limits.ts'

it.each([
  ['a container', '0::/', { 'cpu.max': '50000 100000\n' }, 0.5],
  ['no limit', '0::/', { 'cpu.max': 'max 100000\n' }, Infinity],
  ['a limited parent', '0::/a/b', { 'a/cpu.max': '150000 100000', 'a/b/cpu.max': '400000 100000' }, 1.5],
  [
    'cgroup v1',
    '5:cpuset:/x\n4:cpu,cpuacct:/docker/1\n0::/',
    { 'cpu/cpu.cfs_quota_us': '25000\n', 'cpu/cpu.cfs_period_us': '100000\n' },
    0.25,
  ],
  [
    'cgroup v1 without a limit',
    '4:cpu:/',
    { 'cpu/cpu.cfs_quota_us': '-1', 'cpu/cpu.cfs_period_us': '100000' },
    Infinity,
  ],
  ['another system', '', {}, Infinity],
])('reads the CPU quota of %s', (_, groups, files, cores) => {
  const read = (file) => (file === '/proc/self/cgroup' ? groups : (files[file.replace('/sys/fs/cgroup/', '')] ?? ''))
  expect(cpuQuota(read)).toBe(cores)
})

it('reports a full container on an idle host, and an idle container on a busy host', () => {
  const limits = { cores: 0.5, bytes: 1000 }
  expect(pressureOf({ cores: 0.5, bytes: 900 }, limits, { cpu: 0.1, memory: 0.1 })).toEqual({ cpu: 1, memory: 0.9 })
  expect(pressureOf({ cores: 0, bytes: 100 }, limits, { cpu: 2, memory: 0.8 })).toEqual({ cpu: 2, memory: 0.8 })
})
