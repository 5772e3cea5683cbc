import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, mkdtempSync, realpathSync, rmSync, symlinkSync, utimesSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { findStrayFiles } from '../../../../src/features/servers/volumes/stray-files.ts'

/** Creates files that are `age` seconds old. Returns their root, and a search that reports paths from there. */
function tree(files: Record<string, number>) {
  const root = realpathSync(mkdtempSync(path.join(tmpdir(), 'quorate-stray-')))
  onTestFinished(() => rmSync(root, { recursive: true }))
  mkdirSync(path.join(root, 'data'))
  for (const [name, age] of Object.entries(files)) {
    const [file, time] = [path.join(root, name), Date.now() / 1000 - age]
    mkdirSync(path.dirname(file), { recursive: true })
    writeFileSync(file, 'x')
    utimesSync(file, time, time)
  }
  const subject = {
    name: 's',
    sandbox: { write: [] },
    pids: [],
    wasInCall: () => true,
    dataDir: path.join(root, 'data'),
    ignoresOldFiles: false,
  }
  const find = async (more = {}) =>
    (await findStrayFiles({ ...subject, ...more })).map((file) => path.relative(root, file)).sort()
  return { root, find }
}

const home = 'data/sandboxes/s'

it('finds data in the home of a sandbox and beside an installed package, but no cache, log or link', async () => {
  const modules = `${home}/.npm/_npx/1/node_modules`
  const { root, find } = tree({
    [`${home}/.local/share/notes/notes.db`]: 50,
    [`${home}/.cache/uv/x`]: 50,
    [`${home}/.npm/_update-notifier-last-checked`]: 50,
    [`${home}/debug.log`]: 50,
    [`${modules}/.package-lock.json`]: 100,
    [`${modules}/memory/package.json`]: 101,
    [`${modules}/memory/dist/index.js`]: 101,
    [`${modules}/memory/dist/memory.jsonl`]: 50,
    'data/sandboxes/s2/other.db': 50,
    'private/main.js': 50,
    'private/secret.txt': 50,
  })
  mkdirSync(path.join(root, modules, '.bin'))
  symlinkSync('../memory/dist/index.js', path.join(root, modules, '.bin/memory'))
  symlinkSync(path.join(root, 'private/main.js'), path.join(root, modules, '.bin/outside'))
  symlinkSync(path.join(root, 'private'), path.join(root, home, 'link'))
  expect(await find()).toEqual([`${home}/.local/share/notes/notes.db`, `${modules}/memory/dist/memory.jsonl`])
  expect(await find({ ignoresOldFiles: true })).toEqual([])
})

it("does not name the files in a caller's own home", async () => {
  expect(await tree({ [`${home}@abc/diary.txt`]: 1 }).find()).toEqual([`${home}@*`])
})

it.runIf(process.platform === 'linux')('finds what a process without a sandbox has written or holds open', async () => {
  const { root, find } = tree({ 'code/old.json': 50, 'cwd/old.json': 50, 'far/old.json': 50 })
  const script = path.join(root, 'code/main.cjs')
  const writes = `for (const file of [__dirname + '/a.json', 'b.json', '../data/in-volume']) fs.writeFileSync(file, 'x')`
  const holds = `fs.writeSync(fs.openSync('../far/c.db', 'w'), 'x'); console.log('done'); process.stdin.resume()`
  writeFileSync(script, `const fs = require('fs'); setTimeout(() => { ${writes}; ${holds} }, 50)`)
  const child = spawn(process.execPath, [script], { cwd: path.join(root, 'cwd') })
  onTestFinished(() => void child.kill())
  await once(child.stdout, 'data')
  expect(await find({ sandbox: null, pids: [child.pid] })).toEqual(['code/a.json', 'cwd/b.json', 'far/c.db'])
  // Somebody else may have written to a shared directory while the server was idle.
  expect(await find({ sandbox: null, pids: [child.pid], wasInCall: () => false })).toEqual(['far/c.db'])
  const writable = { sandbox: { write: [path.join(root, 'cwd')] }, pids: [child.pid] }
  expect(await find(writable)).toEqual(['cwd/b.json'])
  expect(await find({ ...writable, wasInCall: () => false })).toEqual([])
  // Files in the volume explain that the process has written, so the shared directories prove nothing.
  expect(await find({ sandbox: null, pids: [child.pid], volume: path.join(root, 'data') })).toEqual(['far/c.db'])
})
