import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { createRequire } from 'node:module'
import { tmpdir } from 'node:os'
import { describe, expect, it, onTestFinished } from 'vitest'
import { freePorts } from '../../../scripts/lib/free-ports.ts'
import { looksGenerated, watchLocksAndPorts } from '../../../src/std/os/locks-and-ports.ts'

/** Starts an interpreter in a new folder, below a launcher. `run` waits for the line that its input prints. */
function start(command: string) {
  const folder = mkdtempSync(`${tmpdir()}/quorate-lock-`)
  const launcher = spawn('sh', ['-c', `${command}; true`], { cwd: folder })
  onTestFinished(() => {
    launcher.stdin.end()
    rmSync(folder, { recursive: true })
  })
  const run = (line: string) => (launcher.stdin.write(`${line}\n`), once(launcher.stdout, 'data'))
  return { pid: launcher.pid, run }
}

function watch(pid: number) {
  const source = watchLocksAndPorts(pid)
  const atStart = source.read()
  return { atStart, taken: () => source.read().filter(({ name }) => !atStart.some((each) => each.name === name)) }
}

/** A script that runs each line of its input. */
const evaluate = `require('readline').createInterface(process.stdin).on('line', eval).on('close', process.exit)`

describe.runIf(process.platform === 'linux')('the locks and ports of a program', () => {
  it('are told apart by when and how it took them', async () => {
    const { pid, run } = start('sh')
    await run('exec 3>first; flock 3; echo')
    const held = watch(pid)
    const names = (list) => list.map(({ name, isFixed }) => [name.split('/').at(-1).replace(/\d+/, 'PID'), isFixed])
    expect([names(held.atStart), held.taken()]).toEqual([[['first', true]], []])
    await run('exec 4>later 5>shared 6>own.$$; flock 4; flock --shared 5; flock 6; echo')
    expect(names(held.taken())).toEqual([
      ['later', true],
      ['own.PID', false],
    ])
    await run(`exec 4>&- 6>&-; flock of-tool sh -c 'echo; exec cat >/dev/null'`)
    expect(names(held.taken())).toContainEqual(['of-tool', false])
  })

  it('include a fixed port only if the program has chosen it', async () => {
    const { pid, run } = start(`"${process.execPath}" -e "${evaluate}"`)
    const listen = (port: number) => run(`net.createServer().listen(${port}, '127.0.0.1', console.log)`)
    await listen(0)
    const held = watch(pid)
    const [port] = await freePorts(1)
    await listen(port)
    expect([held.atStart, held.taken()]).toEqual([
      [expect.objectContaining({ kind: 'port', isFixed: false })],
      [{ kind: 'port', name: `${port}`, isFixed: true }],
    ])
  })

  it.runIf(spawnSync('perl', ['-v']).status === 0)('include a database that is open for reading', async () => {
    const { pid, run } = start(`perl -MFcntl -e '$| = 1; eval while <STDIN>'`)
    await run(String.raw`open DB, '+>a.db'; syswrite DB, 'x' x 4096; print "\n"`)
    const held = watch(pid)
    await run(String.raw`$lock = pack 's x30', F_RDLCK; fcntl DB, F_SETLK, $lock; print "\n"`)
    expect(held.taken()).toEqual([expect.objectContaining({ kind: 'reader', name: expect.stringMatching(/a.db$/) })])
  })

  it.runIf(spawnSync('python3', ['-c', 'import sqlite3']).status === 0).each([
    ['locking_mode=EXCLUSIVE', ['a.db']],
    ['locking_mode=NORMAL', []],
    ['journal_mode=WAL', []],
  ])('include the read lock that SQLite keeps with %s only if it keeps writers out', async (pragma, names) => {
    const { pid, run } = start(`python3 -u -c 'import sqlite3, sys; [exec(line, globals()) for line in sys.stdin]'`)
    await run(`db = sqlite3.connect('a.db'); db.execute('CREATE TABLE t (a)'); print()`)
    const held = watch(pid)
    await run(`db.executescript('PRAGMA ${pragma}; SELECT * FROM t'); print()`)
    expect(held.taken().map(({ name }) => name.split('/').at(-1))).toEqual(names)
  })

  it.runIf(spawnSync('python3', ['-c', 'import sqlite3']).status === 0).each([
    ["db.executescript('BEGIN IMMEDIATE')", ['a.db']],
    ["db.executescript('PRAGMA journal_mode=WAL; BEGIN IMMEDIATE')", ['a.db-shm']],
    // LMDB marks each of its processes in this way, for as long as it runs.
    ["file = open('lock.mdb', 'w'); fcntl.lockf(file, fcntl.LOCK_EX, 1, 4711)", []],
  ])("include a lock on a part of a file only if it is SQLite's: %s", async (statement, names) => {
    const { pid, run } = start(
      `python3 -u -c 'import fcntl, sqlite3, sys; [exec(line, globals()) for line in sys.stdin]'`,
    )
    await run(`db = sqlite3.connect('a.db'); db.execute('CREATE TABLE t (a)'); print()`)
    const held = watch(pid)
    await run(`${statement}; print()`)
    expect(held.taken().map(({ name }) => name.split('/').at(-1))).toEqual(names)
  })

  it('include an open LevelDB as a database', async () => {
    const { pid, run } = start(`"${process.execPath}" -e "${evaluate}"`)
    await run('console.log()')
    const held = watch(pid)
    const level = JSON.stringify(createRequire(import.meta.url).resolve('level'))
    await run(`(globalThis.db = new (require(${level}).Level)('store')).open().then(console.log)`)
    expect(held.taken()).toEqual([
      expect.objectContaining({ kind: 'database', name: expect.stringMatching(/store.LOCK$/) }),
    ])
  })
})

it.each([
  ['/data/sales.duckdb', '', false],
  ['/home/app2/.cache/store/LOCK', '', false],
  ['/data/20270105.duckdb', '--db-path\0/data/20270105.duckdb', false],
  ['/data/sales2027.duckdb', '', false],
  ['/data/attempts.db', '', false],
  ['/tmp/demo/a.db', 'DB=/tmp/demo/a.db', false],
  ['/data/run-4711/LOCK', '', true],
  ['/data/3f9a17c2-55be.duckdb', '', true],
  ['/tmp/hsperfdata_app/4711', '', true],
  ['/tmp/profile-aBcDeF/Default/Storage/LOCK', '', true],
  ['/data/tmpabcdefgh', '', true],
  ['/data/a.db (deleted)', '/data/a.db', true],
])('takes %s, with the settings "%s", for a generated path: %s', (path, settings, isGenerated) => {
  expect(looksGenerated(path, 4711, settings)).toBe(isGenerated)
})
