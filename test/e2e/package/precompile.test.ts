import { execFile } from 'node:child_process'
import { cpSync, mkdirSync, mkdtempSync, readdirSync, rmSync, statSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { promisify } from 'node:util'
import { beforeEach, expect, it } from 'vitest'
import { repositoryRoot } from '../../../scripts/lib/node-process.ts'

let dir = ''
const at = (...names: string[]): string => path.join(dir, ...names)
const caches = (): string[] =>
  readdirSync(at('dist'), { recursive: true, encoding: 'utf8' })
    .filter((file) => file.endsWith('.cache'))
    .sort()

/** With a strict umask, and with the file and the variables of a real node around it. */
function precompile(): Promise<unknown> {
  const env = { PATH: process.env['PATH'], TMPDIR: at('tmp'), QUORATE_NODE_DATA_DIR: at('node/data') }
  const args = ['-c', 'umask 077; exec "$@"', 'sh', process.execPath, at('dist/cli/main.js'), 'precompile']
  return promisify(execFile)('sh', args, { cwd: at('node'), env })
}

beforeEach(() => {
  dir = mkdtempSync(path.join(tmpdir(), 'quorate-installation-'))
  const filter = (file: string): boolean => !/\.(?:cache|map)(?:\.[^/]*)?$|dist\/(?:dashboard|types|shared)$/.test(file)
  for (const name of ['package.json', 'dist'])
    cpSync(path.join(repositoryRoot, name), at(name), { recursive: true, filter })
  symlinkSync(path.join(repositoryRoot, 'node_modules'), at('node_modules'))
  for (const name of ['tmp', 'node']) mkdirSync(at(name))
  writeFileSync(at('node/cluster.yaml'), 'not: valid')
  return () => rmSync(dir, { recursive: true })
})

it('stores caches that every user can read, and leaves nothing else', async () => {
  await precompile()
  expect(caches().map((file) => file.replace(/\.script\.[^.]+\.(\w+).*/, ' $1'))).toEqual([
    'cli/program client',
    'cli/program node',
    'cli/stdio client',
    'consensus/thread all',
  ])
  expect(caches().map((file) => statSync(at('dist', file)).mode & 0o777)).toEqual([0o644, 0o644, 0o644, 0o644])
  expect([readdirSync(at('tmp')), readdirSync(at('node'))]).toEqual([[], ['cluster.yaml']])
})

it('fails with the reason if the temporary node cannot start', async () => {
  writeFileSync(at('dist/consensus/worker.js'), 'throw new Error("damaged thread")')
  await expect(precompile()).rejects.toThrow(/no compiled code was stored.*damaged thread/)
  expect(readdirSync(at('tmp'))).toEqual([])
})
