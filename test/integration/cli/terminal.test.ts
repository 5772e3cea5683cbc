import { spawnSync } from 'node:child_process'
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest'
import { repositoryRoot } from '../../../scripts/lib/node-process.ts'
import { shellWord, textOnly } from '../../../src/cli/printers/terminal.ts'
import { FakeNode, refuse, runAgainst } from '../../cli/fake-node.ts'

const node = new FakeNode()
let url = ''
beforeAll(async () => {
  url = await node.open()
})
afterAll(() => node.close())

const redLabel = '\u001B[31merror\u001B[39m: '
const escapes = '\u001B]0;title\u0007\u009B2J'
const hasScript = spawnSync('script', ['--version'], { encoding: 'utf8' }).stdout?.includes('util-linux')

it.runIf(hasScript).each([
  ['', redLabel],
  ['1', 'error: '],
])('labels an error on a real pty with NO_COLOR=%j', (NO_COLOR, label) => {
  const command = `${shellWord(process.execPath)} src/cli/main.ts kv get ''`
  const { status, stdout } = spawnSync('script', ['-qec', command, '/dev/null'], {
    cwd: repositoryRoot,
    env: { PATH: process.env['PATH'], TERM: 'xterm', NO_COLOR, QUORATE_URL: url },
    encoding: 'utf8',
  })
  expect(stdout).toContain(`${label}the key is empty`)
  expect(status).toBe(2)
})

it('colours the error label and strips control characters from the message', async () => {
  node.answers.set('POST /v1/tools/t/call', refuse(404, 'not-found', { message: escapes }))
  const { stderr } = await runAgainst(url, ['tool', 'call', 't'], { isTTY: true })
  expect(stderr).toContain(`${redLabel}]0;title2J`)
})

it.each([
  { content: [{ type: 'resource_link', uri: escapes }] },
  { content: [{ type: 'resource', resource: { uri: escapes } }] },
  { content: [{ type: 'image', mimeType: escapes, data: '' }] },
  { content: [{ type: 'text', text: escapes }] },
  { content: [], structuredContent: { value: escapes } },
])('prints escape codes in tool result %# as text', async (result) => {
  node.answers.set('POST /v1/tools/t/call', { body: { result } })
  const plain = await runAgainst(url, ['tool', 'call', 't'], { isTTY: true })
  const json = await runAgainst(url, ['tool', 'call', 't', '--json'], { isTTY: true })
  for (const { stdout, stderr } of [plain, json]) {
    expect(stdout + stderr).toContain('title')
    expect(stdout + stderr).not.toMatch(/(?!\n)\p{Cc}/u)
  }
  expect(JSON.parse(json.stdout)).toEqual({ result })
})

it.each([
  ['kv get k', (printed) => printed],
  ['kv get k --json', (printed) => printed.value],
  ['kv list --json', (printed) => printed.entries[0].value],
])('%s escapes control characters and keeps the value', async (command, valueOf) => {
  const entry = { key: 'k', revision: 1, value: escapes }
  node.answers.set('GET /v1/kv/k', { body: entry })
  node.answers.set('GET /v1/kv', { body: { entries: [entry] } })
  const { stdout } = await runAgainst(url, command.split(' '), { isTTY: true })
  expect(stdout).not.toMatch(/(?!\n)\p{Cc}/u)
  expect(valueOf(JSON.parse(stdout))).toBe(escapes)
})

it('escapes control characters in a usage error that quotes an argument', async () => {
  const { stderr } = await runAgainst(url, [escapes], { isTTY: true })
  expect(stderr).toContain(String.raw`\u001b]0;title\u0007\u009b2J`)
})

it('keeps any write to a terminal as text, and a write to a pipe exact', () => {
  const written = []
  const write = (data) => written.push(data)
  const { stdout, stderr } = textOnly({ stdout: { write, isTTY: true }, stderr: { write } })
  stdout.write(Buffer.from('a\u0008\u009B\tb\r\nc\rd'))
  stderr.write(escapes)
  expect(written).toEqual(['a\\u0008\\u009b\tb\nc\nd', escapes])
})

it('points to WSL instead of running a node on Windows, but allows client commands', async () => {
  const { platform } = process
  Object.defineProperty(process, 'platform', { value: 'win32' })
  onTestFinished(() => void Object.defineProperty(process, 'platform', { value: platform }))
  for (const command of ['start', 'dev'])
    expect(await runAgainst(url, [command])).toMatchObject({ code: 2, stderr: expect.stringContaining('WSL') })
  node.answers.set('GET /v1/tools', { body: { tools: [] } })
  expect((await runAgainst(url, ['tool', 'list'])).code).toBe(0)
})
