import { once } from 'node:events'
import { mkdtempSync, readdirSync, readlinkSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { text } from 'node:stream/consumers'
import { Level } from 'level'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { spawnIsolated } from '../../../src/process/child/spawn-isolated.ts'

describe.runIf(process.platform === 'linux')('a child of a process that has LevelDB open', () => {
  const folder = mkdtempSync(path.join(tmpdir(), 'quorate-spawn-'))
  const database = new Level(path.join(folder, 'log'))
  const options = { cwd: folder, env: { PATH: '/usr/bin:/bin' }, stdio: ['pipe', 'pipe', 'pipe'] } as const

  beforeAll(() => database.put('key', 'value'))
  afterAll(async () => {
    await database.close()
    rmSync(folder, { recursive: true })
  })

  async function descriptorsOf(command, changes = {}) {
    const child = spawnIsolated(command, [], { ...options, ...changes })
    onTestFinished(() => void child.kill())
    child.stdin.write('ready\n')
    await once(child.stdout, 'data')
    const descriptors = `/proc/${child.pid}/fd`
    return Object.fromEntries(readdirSync(descriptors).map((name) => [name, readlinkSync(`${descriptors}/${name}`)]))
  }

  test('inherits three descriptors', async () => {
    expect(Object.keys(await descriptorsOf('cat'))).toEqual(['0', '1', '2'])
  })

  test('keeps further pipes that the caller asks for', async () => {
    const stdio = ['pipe', 'pipe', 'pipe', 'pipe']
    expect(Object.keys(await descriptorsOf('cat', { stdio }))).toEqual(['0', '1', '2', '3'])
  })

  test('gets none of the files when the shell cannot be used', async () => {
    symlinkSync('/bin', path.join(folder, 'a=b'))
    const targets = Object.values(await descriptorsOf('./a=b/cat'))
    expect(new Set(targets.slice(3))).toEqual(new Set(['/dev/null']))
  })

  test('gets its arguments and environment unchanged', async () => {
    writeFileSync(path.join(folder, 'startup'), 'echo interpreted')
    const env = { 'api-key': 'a\nb', PWD: 'password', fd: '1', IFS: 'x', UID: '7', BASH_ENV: './startup', A: '$(id)' }
    const args = ['', 'a b', '$HOME', '`id`', '*', 'B=1', '"\'\\']
    const script = 'console.log(JSON.stringify([process.argv.slice(1), process.env]))'
    const child = spawnIsolated(process.execPath, ['-e', script, ...args], { ...options, env })
    expect(JSON.parse(await text(child.stdout))).toEqual([args, env])
  })

  test('reports a missing command or interpreter with the error code', async () => {
    writeFileSync(path.join(folder, 'script'), '#!/bin/sh\r\n', { mode: 0o755 })
    for (const command of ['no-such-command', './script'])
      expect(await once(spawnIsolated(command, [], options), 'error')).toMatchObject([{ code: 'ENOENT' }])
  })
})
