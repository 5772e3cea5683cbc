import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, mkdtempSync, realpathSync, rmSync, symlinkSync, utimesSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { CallEvidence } from '../../../../../src/features/servers/volumes/call-evidence.ts'
import { mentionedNames } from '../../../../../src/features/servers/volumes/mentioned-names.ts'
import { findStrayFiles } from '../../../../../src/features/servers/volumes/stray-files.ts'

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
  // Files in the volume explain that the process has written, so only a file that its code mentions is evidence.
  writeFileSync(path.join(root, 'cwd/other.json'), 'x')
  const withData = { sandbox: null, pids: [child.pid], volume: path.join(root, 'data') }
  expect(await find(withData)).toEqual(['cwd/b.json', 'far/c.db'])
})

/** Starts a server with its own home and working directory, whose volume has data. */
async function startIn(root: string, command: string, ...args: string[]) {
  const env = { PATH: process.env['PATH'], HOME: path.join(root, 'home') }
  const child = spawn(command, args, { cwd: path.join(root, 'cwd'), env })
  onTestFinished(() => void child.kill())
  await once(child.stdout, 'data')
  return { sandbox: null, pids: [child.pid], ignoresOldFiles: true }
}

const idle = `console.log('ready'); process.stdin.resume()`
/** These files seem to have changed after the server's start. */
const changed = (...files: string[]) => Object.fromEntries(files.map((file) => [file, -60]))
const ofOthers = changed('home/.editor/state', 'home/.config/browser/history', 'home/todo.txt', 'cwd/report.csv')

it.runIf(process.platform === 'linux').each([
  ['a folder in its home', `join(homedir(), '.notes', id)`, 'home/.notes/2027/1.md'],
  ['a file in its home', '`${homedir()}/notes.db`', 'home/notes.db'],
  ['a folder for the data of programs', `'~/.local/share/notes/db'`, 'home/.local/share/notes/db'],
  ['a folder with the name of the server', '', 'home/.config/s/db'],
  ['a file in its working directory', `'./notes.db'`, 'cwd/notes.db'],
  ['a folder in its working directory', '`store/${id}`', 'cwd/store/1'],
])('finds %s without a sandbox, but not the files of other programs', async (_, mention, file) => {
  const { root, find } = tree({ ...ofOthers, ...changed(file), 'code/store.cjs': 50 })
  writeFileSync(path.join(root, 'code/store.cjs'), `exports.place = () => [${mention}]`)
  writeFileSync(path.join(root, 'code/main.cjs'), `require('./store.cjs'); ${idle}`)
  const server = await startIn(root, process.execPath, '../code/main.cjs')
  expect(await find(server)).toEqual([file])
  expect(await find({ ...server, wasInCall: () => false })).toEqual([])
  expect(await find({ ...server, hasOtherWriter: () => true })).toEqual([])
})

it.runIf(process.platform === 'linux')(
  "finds the files that an entry names, and hides those of users' processes",
  async () => {
    const { root, find } = tree({ ...ofOthers, ...changed('far/a.db', 'cwd/notes/diary', 'far/input/b.csv') })
    const server = await startIn(root, process.execPath, '-e', idle)
    const words = [`--db=${root}/far/a.db`, './notes', `${root}/far/input`]
    expect(await find({ ...server, words })).toEqual(['cwd/notes/diary', 'far/a.db'])
    expect(await find({ ...server, words, isPrivate: true })).toEqual(['cwd/notes/*', 'far/a.db'])
  },
)

it('reads the names in the package that a Python program imports', async () => {
  const store = 'env/lib/python3.12/site-packages/notes/store.py'
  const { root } = tree({ 'env/bin/notes': 50, [store]: 50 })
  writeFileSync(path.join(root, 'env/bin/notes'), '#!/env/bin/python\nimport sys\nfrom notes.cli import main\n')
  writeFileSync(path.join(root, store), 'DB = Path.home() / ".notes"')
  expect(await mentionedNames(path.join(root, 'env/bin/notes'), '1')).toContain('.notes')
})

it('still knows that a file changed in a call after the node has forgotten that call', () => {
  const calls = new Set([5])
  const { wasInCall } = new CallEvidence((time) => calls.has(time))
  expect([wasInCall(5), wasInCall(6)]).toEqual([true, false])
  calls.clear()
  expect(wasInCall(5)).toBe(true)
})

it('takes a file that has changed while the server was idle for that of another program', () => {
  const calls = new Set<number>()
  const { hasOtherWriter } = new CallEvidence((time) => calls.has(time))
  // Created at the start, and then changed in a call that has not ended yet.
  expect([hasOtherWriter('db', 1), hasOtherWriter('db', 2), hasOtherWriter('db', 2)]).toEqual([false, false, false])
  calls.add(2).add(4)
  expect([hasOtherWriter('db', 3), hasOtherWriter('db', 4)]).toEqual([false, true])
})
