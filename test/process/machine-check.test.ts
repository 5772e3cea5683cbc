import { tmpdir } from 'node:os'
import { expect, it } from 'vitest'
import { noexecBehind } from '../../src/process/machine-check.ts'

const mountedWith = (option: string) => [{ point: '/', options: ['rw', option] }]

it.each([
  'sh: 1: notes: Permission denied',
  'Error: spawnSync /data/node_modules/esbuild/bin/esbuild EACCES',
  "npm error   code: 'EACCES',\nnpm error   syscall: 'spawn /data/script-shell',",
  '  Caused by: Permission denied (os error 13)',
  'ImportError: /data/_core.so: failed to map segment from shared object',
])('blames a mount with noexec, and no other, for: %s', (line) => {
  expect(noexecBehind([line], tmpdir(), mountedWith('noexec'))).toContain('/ is mounted with noexec')
  expect(noexecBehind([line], tmpdir(), mountedWith('nosuid'))).toBeNull()
})

it.each([
  'git@git.example: Permission denied (publickey).',
  "Error: EACCES: permission denied, open '/etc/shadow'",
  'Error: listen EACCES: permission denied 0.0.0.0:80',
  "PermissionError: [Errno 13] Permission denied: '/srv/notes.db'",
  'error: permission denied for table users',
])('does not blame noexec for: %s', (line) => {
  expect(noexecBehind([line], tmpdir(), mountedWith('noexec'))).toBeNull()
})
