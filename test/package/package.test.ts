import { spawnSync } from 'node:child_process'
import { mkdtempSync, readFileSync, realpathSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { createMCPClient } from '@ai-sdk/mcp'
import { Client } from '@modelcontextprotocol/sdk/client/index.js'
import { StdioClientTransport } from '@modelcontextprotocol/sdk/client/stdio.js'
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { startLocalCluster } from '../../scripts/lib/local-cluster.ts'
import { repositoryRoot } from '../../scripts/lib/node-process.ts'
import { isBroken, linksOf, pagesIn } from '../markdown.ts'
import { waitFor } from '../wait.ts'
import { installPacked } from './packed-package.ts'
import { compilePrograms, runProgram } from './packed-programs.ts'
import { openClient, textOf } from '../library/helpers.ts'

const dir = realpathSync(mkdtempSync(path.join(tmpdir(), 'quorate-package-')))
let installed = ''
let tarball = ''
const read = (file: string) => readFileSync(path.join(installed, file), 'utf8')

beforeAll(async () => {
  ;({ installed, tarball } = await installPacked(dir))
})
afterAll(() => rmSync(dir, { recursive: true, force: true }))

describe('the package that is packed from an unbuilt clone', () => {
  it('depends on the packages that it is built on, and lists every bundled package with its version and licence', () => {
    const dependencies = Object.keys(JSON.parse(read('package.json')).dependencies)
    expect(dependencies).toEqual(
      expect.arrayContaining(['@modelcontextprotocol/sdk', 'ws', 'msgpackr', 'level', 'zod', 'pino']),
    )
    expect(dependencies).not.toContain('undici')
    const { components } = JSON.parse(read('dist/sbom.cdx.json'))
    const { version } = JSON.parse(readFileSync(path.join(repositoryRoot, 'node_modules/yaml/package.json'), 'utf8'))
    expect(components).toContainEqual(expect.objectContaining({ name: 'yaml', purl: `pkg:npm/yaml@${version}` }))
    // The CLI's script has its own copy of the dependencies.
    expect(components.map(({ name }) => name)).toEqual(expect.arrayContaining(dependencies))
    const licences = read('dist/LICENSES.txt')
    expect(components.filter(({ name, version }) => !licences.includes(`${name} ${version} (`))).toEqual([])
  })

  it('contains every file that its manual links to', () => {
    expect(pagesIn(installed)).toEqual(expect.arrayContaining(['README.md', 'CHANGELOG.md', 'docs/start/tutorial.md']))
    const links = pagesIn(installed).flatMap((page) => linksOf(installed, page))
    expect(links.filter((link) => isBroken(installed, link))).toEqual([])
  })

  it.each([
    ['publint', ['run', '--strict']],
    ['attw', ['--profile', 'esm-only']],
  ])('passes %s', (tool, args) => {
    const { status, stdout } = spawnSync(path.join(repositoryRoot, 'node_modules/.bin', tool), [...args, tarball], {
      encoding: 'utf8',
    })
    expect(status, stdout).toBe(0)
  })

  it('forwards a call to server-filesystem on another node', async () => {
    const file = path.join(dir, 'note.txt')
    writeFileSync(file, 'read through two nodes')
    const server = path.join(repositoryRoot, 'node_modules/@modelcontextprotocol/server-filesystem/dist/index.js')
    const cluster = await startLocalCluster({
      nodes: 2,
      cli: path.join(installed, JSON.parse(read('package.json')).bin.quorate),
      servers: { fs: { command: process.execPath, args: [server, dir], placement: { where: { node: 'n2' } } } },
    })
    onTestFinished(async () => {
      await cluster.stop()
    })
    const answer = await waitFor('the tool', async () => {
      const response = await fetch(`${cluster.node('n1').url}/v1/tools/fs__read_text_file/call`, {
        method: 'POST',
        headers: { 'content-type': 'application/json' },
        body: JSON.stringify({ arguments: { path: file } }),
      })
      const body = await response.json()
      return response.ok && body
    })
    expect(answer).toMatchObject({ result: { content: [{ text: 'read through two nodes' }] } })
  })
})

describe('programs that import the packed library', () => {
  const app = path.join(dir, 'app')
  let typeErrors
  beforeAll(async () => {
    typeErrors = await compilePrograms(app)
  })

  it('type-check, as do the declarations themselves', () => {
    expect(typeErrors).toBe('')
  })

  it('hello serves an MCP client until it is interrupted', async () => {
    const running = runProgram(app, 'hello.js')
    let output = ''
    running.child.stdout.on('data', (text) => (output += text))
    const { call } = await openClient(await waitFor('the URL', () => /http:\S+/.exec(output)?.[0]))
    expect(textOf(await call('hello__greet', { name: 'Bo' }))).toBe('Hello, Bo!')
    running.child.kill('SIGINT')
    expect((await running).stdout).toContain('Hello, Ada!')
  })

  it.each([
    [
      'composition',
      [
        'product: 42',
        'tools: clock__now frozen__add live__add live__multiply text__shout',
        'run: succeeded {"announcement":"THE SUM IS 3"}',
      ],
    ],
    ['middleware', ['2', '4', 'the quota is used up'].flatMap((line) => ['tools/call double', line])],
    ['in-express', ['stock: {"apples":3}']],
    ['in-hono', ['stock: {"apples":3}']],
    ['many-servers', ['gateway__far__hello: a URL', 'gateway__near__hello: a process', 'own__hello: a process']],
    ['session-mount', ['ada: load_charts charts__draw', 'bob: load_charts']],
    ['embedding', ['without a token: 401', 'notes/ada: (none) -> first', 'notes/ada: first -> second']],
    [
      'glossary',
      [
        'products: glossary outranks sql',
        'entity: Skylift from glossary',
        'call: sql__query succeeded',
        'answer: It costs 549.',
      ],
    ],
  ])('%s prints its results and ends', async (name, lines) => {
    expect((await runProgram(app, `${name}.js`)).stdout.trim().split('\n')).toEqual(lines)
  })

  it.each(['tools', 'context', 'resources-and-prompts', 'sessions', 'http', 'authentication', 'stdio'])(
    'the fastmcp program "%s" passes its checks and ends',
    async (name) => {
      expect(await runProgram(app, `fastmcp/${name}.js`)).toEqual({ stdout: '', stderr: '' })
    },
  )

  it('plans shows a sessionless AI SDK client exactly the tools that its filter allows', async () => {
    const running = runProgram(app, 'plans.js')
    let output = ''
    running.child.stdout.on('data', (text) => (output += text))
    const url = await waitFor('the URL', () => /http:\S+/.exec(output)?.[0])
    const toolsOf = async (key) => {
      const revisions = new Set()
      const observed = (target, init) => {
        revisions.add(new Headers(init.headers).get('mcp-protocol-version'))
        return fetch(target, init)
      }
      const transport = { type: 'http', url, headers: { 'x-api-key': key }, fetch: observed }
      const client = await createMCPClient({ transport })
      const names = Object.keys(await client.tools())
      await client.close()
      expect([...revisions]).toEqual(['2026-07-28'])
      return names
    }
    expect(await toolsOf('free-example')).toEqual(['weather__forecast'])
    expect(await toolsOf('paid-example')).toEqual(['search__web', 'weather__forecast'])
    running.child.kill('SIGINT')
    await running
  })

  it('the server in the manual runs over stdio and ends with its input', async () => {
    const client = new Client({ name: 'tester', version: '1.0.0' })
    onTestFinished(() => client.close())
    await client.connect(new StdioClientTransport({ command: process.execPath, args: ['servers.md.js'], cwd: app }))
    expect(textOf(await client.callTool({ name: 'divide', arguments: { a: 1, b: 4 } }))).toBe('{"quotient":0.25}')
    expect((await client.readResource({ uri: 'math://square/9' })).contents[0].text).toBe('81')
    const running = runProgram(app, 'servers.md.js')
    running.child.stdin.end()
    expect((await running).stdout).toBe('')
  })

  it('the README example installs no signal handler and leaves no handle after close', async () => {
    const checks = `
      await node.state.subscribe('*', () => {})
      await node.callTool('hello__greet', { name: 'Ada' })
      const handlers = process.eventNames().filter((name) => /^(SIG|uncaught|unhandled)/.test(String(name)))
      await node.close()
      await new Promise((resolve) => setImmediate(() => setImmediate(resolve)))
      console.log(JSON.stringify([...handlers, ...process.getActiveResourcesInfo().filter((kind) => kind !== 'PipeWrap')]))`
    const program = readFileSync(path.join(app, 'README.md.js'), 'utf8') + checks
    expect((await runProgram(app, '--input-type=module', '-e', program)).stdout).toBe('[]\n')
  })
})
