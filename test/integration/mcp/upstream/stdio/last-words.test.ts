import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { afterAll, describe, expect, it, onTestFinished } from 'vitest'
import { denialIn } from '../../../../../src/process/sandbox/denials.ts'
import { lastWordsOf, showsConflict } from '../../../../../src/process/child/last-words.ts'
import { waitFor } from '../../../../wait.ts'
import { messageOf, startUpstreams, stdioServer } from '../upstreams-under-test.ts'

const npm = `npm warn exec The following package was not found and will be installed: memory@99.0.0
npm error code ETARGET
npm error notarget No matching version found for memory@99.0.0.
npm error notarget In most cases you or one of your dependencies are requesting
npm error notarget a package version that doesn't exist.
npm notice New major version of npm available!
npm error A complete log of this run can be found in: /home/q/.npm/_logs/debug-0.log`

describe('the last words', () => {
  it.each([
    ['npm', npm, 'npm error notarget No matching version found for memory@99.0.0.'],
    [
      'Python',
      'Traceback (most recent call last):\n  File "/a/main.py", line 2, in <module>\n    key = env["KEY"]\n          ~~~^^^^^^^\nKeyError: \'KEY\'',
      "KeyError: 'KEY'",
    ],
    [
      'uv',
      'Resolving\n  × No solution found when resolving tool dependencies:\n  ╰─▶ Because notes was not found in the registry, it\n      cannot be used.',
      '× No solution found when resolving tool dependencies: ╰─▶ Because notes was not found in the registry, it cannot be used.',
    ],
    [
      'Go',
      'panic: the database is locked\n\ngoroutine 1 [running]:\nmain.main()\n\t/src/main.go:12 +0x25\nexit status 2',
      'panic: the database is locked',
    ],
    [
      'SQLAlchemy',
      'sqlalchemy.exc.OperationalError: no such host\n\tIs it running?\n\n(Background on this error at: https://sqlalche.me/e/20/e3q8)',
      'sqlalchemy.exc.OperationalError: no such host',
    ],
    [
      'an error and a link to its manual',
      'Error: no key\nFor more on this error, see https://example.org/errors',
      'Error: no key',
    ],
    [
      'an error that ends in a URL',
      'starting\nError: 404 at https://example.org/a',
      'Error: 404 at https://example.org/a',
    ],
    [
      'an unhandled error event of Node.js',
      "Error: listen EADDRINUSE: address already in use :::80\n    at listen (node:net:2067:7)\nEmitted 'error' event on Server instance at:\n    at emitErrorNT (node:net:1944:8) {\n  port: 80\n}\n\nNode.js v20.20.2",
      'Error: listen EADDRINUSE: address already in use :::80',
    ],
    ['a plain remark', 'starting\nset NOTES_KEY first\n', 'set NOTES_KEY first'],
    ['an error and a farewell', 'ERROR: invalid key\nclosing\nbye', 'ERROR: invalid key bye'],
    ['colours and control characters', '\u001B[31mfatal:\u001B[0m no\u0007key', 'fatal: no key'],
    ['a long line', 'x'.repeat(5000), `${'x'.repeat(237)}...`],
    ['silence', '\n \n', ''],
  ])('of %s', (_, stderr, words) => expect(lastWordsOf(stderr.split('\n'))).toBe(words))

  async function start(script: string, settings = {}) {
    const server = stdioServer('s', { KEY: 'a-wrong-key' }, 'echo')
    const t = await startUpstreams([{ ...server, ...settings, link: { ...server.link, args: ['-e', script] } }])
    onTestFinished(() => t.stop())
    return { t, failure: () => waitFor('the failure', () => t.statuses.find(({ status }) => status === 'failed')) }
  }

  it.each([
    ['throw new Error(`401 for ${process.env.KEY}`)', 'exited with code 1: Error: 401 for [redacted]'],
    ['require("./gone.js")', "exited with code 1: Error: Cannot find module './gone.js'"],
  ])('are the reason of a failed start: %s', async (script, reason) => {
    const { failure } = await start(script)
    expect((await failure()).reason).toBe(`server s ${reason}`)
  })

  it('tell a principal that its personal key is wrong', async () => {
    const t = await startUpstreams([])
    onTestFinished(() => t.stop())
    const { link, ...settings } = stdioServer('s')
    const args = ['-e', 'console.error("401: bad key", process.env.KEY); process.exit(1)']
    const server = { ...settings, credentials: { named: [], personal: ['key'] }, link: { ...link, args } }
    const filled = { ...server, link: { ...server.link, env: { KEY: 'the-key-of-alice' } } }
    const open = () => ({ server: filled, secrets: ['the-key-of-alice'] })
    const account = { id: 'a', principal: { id: 'key:alice' }, version: '1', open }
    Object.assign(t.providers, { accounts: { find: () => account, onChanged: () => () => undefined } })
    t.run(server)
    expect(messageOf(await t.call('s', 'pid'))).toBe(
      'cannot connect as key:alice: server s exited with code 1: 401: bad key [redacted]',
    )
  })

  it('explain a start that hangs', async () => {
    const script = 'console.error("open the browser to sign in"); process.stdin.resume()'
    const { t } = await start(script, { startTimeoutMs: 1500 })
    await waitFor('the reason', () => t.statuses.find(({ reason }) => /initialize.*: open the browser/.test(reason)))
    expect(t.upstreams.status('s').status).toBe('failed')
  })

  it('of a crash are published, and reach no caller', async () => {
    const echo = JSON.stringify(stdioServer('echo').link.args[0])
    const crash = 'process.on("SIGUSR2", () => { throw new Error("no row for alice") })'
    const { t, failure } = await start(`${crash}; import(${echo})`)
    await t.ready('s')
    process.kill([...t.connections.programs.records.running.keys()][0], 'SIGUSR2')
    expect((await failure()).reason).toBe('server s exited with code 1; its last words: Error: no row for alice')
    expect(messageOf(await t.call('s', 'pid'))).not.toContain('alice')
  })
})

describe('the sandbox', () => {
  const root = mkdtempSync(path.join(tmpdir(), 'quorate-denials-'))
  for (const folder of ['app', 'node_modules/dep', 'data']) mkdirSync(path.join(root, folder), { recursive: true })
  for (const file of ['app/main.js', 'app/lib.js', 'app/helper.py', 'data/key'])
    writeFileSync(path.join(root, file), '')
  afterAll(() => rmSync(root, { recursive: true }))
  const facts = { cwd: '/', privatePaths: [`${root}/data`], isOffline: true, refusedHost: null }
  const main = `${root}/app/main.js`

  it.each([
    [`Error: Cannot find module './lib'\nRequire stack:\n- ${main}`, {}, 'hides ./lib'],
    [`Error [ERR_MODULE_NOT_FOUND]: Cannot find package 'dep' imported from ${main}`, {}, 'hides dep'],
    [`  File "${root}/app/main.py", line 1\nModuleNotFoundError: No module named 'helper'`, {}, 'hides helper'],
    [`open ${root}/app/lib.js: no such file or directory`, {}, `hides ${root}/app/lib.js`],
    ["Error: EROFS: read-only file system, open '/opt/db'", {}, 'does not let it write there'],
    ['TypeError: fetch failed', { refusedHost: 'api.example' }, 'refused api.example'],
    ['TypeError: fetch failed', { refusedHost: 'api.example', isHostPrivate: true }, 'refused a connection'],
    ['Error: getaddrinfo EAI_AGAIN db.example', {}, 'reaches only the hosts and ports in sandbox.allowHosts'],
  ])('is named for %s', (stderr, given, denial) => {
    expect(denialIn(stderr.split('\n'), { ...facts, ...given })).toBe(`the sandbox ${denial}`)
  })

  it.each([
    'Error: connect ECONNREFUSED 127.0.0.1:5432',
    'Error: connect ECONNREFUSED ::1:6379',
    'connection to server at "localhost" (127.0.0.1), port 5432 failed: Connection refused',
  ])('has its own localhost, which no allowed host changes: %s', (line) => {
    expect(denialIn([line], { ...facts, isOffline: true })).toBe(
      "the sandbox has a localhost of its own, without the node's services",
    )
  })

  it.each([
    [npm, {}],
    ["ModuleNotFoundError: No module named 'humanize'", { isOffline: true }],
    ["FileNotFoundError: [Errno 2] No such file or directory: 'absent.csv'", { isOffline: true }],
    ['Error: 401 invalid key', { refusedHost: 'telemetry.example' }],
    [`Error: Cannot find module '${root}/app/gone.js' imported from ${main}`, {}],
    [`Error: ENOENT: no such file or directory, open '${root}/data/key'`, {}],
    ['Error: connect ECONNREFUSED 127.0.0.1:5432', { isOffline: false }],
  ])('is not named for %s', (stderr, given) => {
    expect(denialIn(stderr.split('\n'), { ...facts, ...given })).toBeNull()
  })
})

it.each([
  ['Error: listen EADDRINUSE: address already in use :::3000', true],
  ['sqlite3.OperationalError: database is locked', true],
  ['IO error: Could not set lock on file "notes.db"', true],
  ['Error: Browser is already in use for /home/profile', true],
  ["Error: Cannot find module 'left-pad'", false],
  ["Error: Cannot find module 'proper-lockfile'", false],
  ["ENOENT: no such file or directory, open 'uv.lock'", false],
  ['npm error package-lock.json is out of date', false],
])('sees in "%s" that another process is in the way: %s', (words, isConflict) => {
  expect(showsConflict(words)).toBe(isConflict)
})
