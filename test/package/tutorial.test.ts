import { execFile, execFileSync, spawn, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { promisify } from 'node:util'
import { Client } from '@modelcontextprotocol/sdk/client/index.js'
import { StreamableHTTPClientTransport } from '@modelcontextprotocol/sdk/client/streamableHttp.js'
import { afterAll, expect, it, onTestFinished } from 'vitest'
import { LocalRegistry } from '../../scripts/lib/local-registry.ts'
import { builtCli, repositoryRoot } from '../../scripts/lib/node-process.ts'
import { expectShown } from '../guide-output.ts'
import { waitFor } from '../wait.ts'
import { roomyAddresses } from '../e2e/roomy-addresses.ts'

// Runs the blocks of the tutorial in bash. Stand-ins for npm and npx use the build, and a local registry has the memory
// server.
const dir = mkdtempSync(path.join(tmpdir(), 'quorate-tutorial-'))
const at = (name: string) => path.join(dir, name)
const real = (name: string) => execFileSync('sh', ['-c', `command -v ${name}`], { encoding: 'utf8' }).trim()
const standIns = {
  npm: `[ "$1" = ci ] && exit; [ "$1 $2" = 'start --' ] && shift 2 && exec node '${builtCli}' dev "$@"
    exec '${real('npm')}' "$@"`,
  npx: `[ "$1" = quorate ] && shift && exec node '${builtCli}' "$@"
    exec '${real('npx')}' "$@"`,
}
let cluster: ChildProcess | undefined

afterAll(async () => {
  if (cluster?.kill()) await once(cluster, 'exit')
  rmSync(dir, { recursive: true, force: true })
})

it('works as it is written', async () => {
  const { http, peer, raft } = await roomyAddresses()
  const port = Number(http.split(':')[1])
  const page = readFileSync(path.join(repositoryRoot, 'docs/start/tutorial.md'), 'utf8').replaceAll(
    /:62[78]0\b/g,
    (given) => `:${port + Number(given.slice(1)) - 6270}`,
  )
  const [start, ...blocks] = [...page.matchAll(/(?:Save\sit\sas\s`(\S+)`:\n\n)?^```(\w+)\n([^]*?)^```/gm)].map(
    ([, file, language, text]) => ({ file, language, text }),
  )
  for (const name of ['bin', 'node_modules']) mkdirSync(at(name))
  for (const [name, text] of Object.entries(standIns))
    writeFileSync(at(`bin/${name}`), `#!/bin/sh\n${text}`, { mode: 0o755 })
  const registry = await LocalRegistry.start()
  onTestFinished(() => registry.stop())
  registry.publishInstalled('@modelcontextprotocol/server-memory', repositoryRoot)
  const env = {
    HOME: dir,
    npm_config_registry: registry.url,
    PATH: [at('bin'), path.dirname(process.execPath), process.env['PATH']].join(':'),
  }
  // A clone has the memory server among its own dependencies. That also brings zod.
  const install = ['install', '--no-audit', '--no-update-notifier', '@modelcontextprotocol/server-memory']
  await promisify(execFile)('npm', install, { cwd: dir, env })
  symlinkSync(repositoryRoot, at('node_modules/quorate'))

  let output = ''
  const listen = { QUORATE_LISTEN_HTTP: http, QUORATE_LISTEN_PEER: peer, QUORATE_LISTEN_RAFT: raft }
  cluster = spawn('bash', ['-c', start.text.replace('npm start', 'exec npm start')], {
    cwd: dir,
    env: { ...env, ...listen },
  })
  for (const stream of [cluster.stdout, cluster.stderr]) stream?.on('data', (text) => (output += text))
  await waitFor(
    () => `the cluster: ${output}`,
    () => output.includes('Ctrl-C stops') && output.includes('3 of 3 servers are ready'),
    90_000,
  )
  expect(output).toContain('export QUORATE_API_KEY="$(cat data/dev-admin.key)"')

  for (const { file, text } of blocks) if (file !== undefined) writeFileSync(at(file), text)
  // `script` gives the commands a terminal, because the page shows tables with their headings.
  const steps = blocks.map(({ language, text }) => `${language === 'sh' ? text : ''}echo @@@\n`)
  writeFileSync(at('steps.sh'), steps.join(''))
  const { stdout } = await promisify(execFile)('script', ['-qec', 'bash -e -o pipefail steps.sh', '/dev/null'], {
    cwd: dir,
    env: { ...env, TERM: 'dumb', QUORATE_URL: `http://${http}` },
  })
  const outputs = [output, ...stdout.split('@@@')]
  const shown = blocks.flatMap(({ language, text }, index) => (language === 'text' ? [[outputs[index], text]] : []))
  expect(shown.length).toBeGreaterThan(9)
  // The cluster chooses the nodes, so a call may also run where it has arrived.
  for (const [actual, text] of shown)
    expectShown(actual, text, [/n\d (?:forwarded it to n\d|served it itself)/, /n\d:\w+/, /\bn\d\b/])
  expect(stdout).toMatch(/key:grace.*workflow\.run/)
  // CPU use decides which node runs `memory`, and so which one is drained.
  const warnings = /^n1 is drained/m.test(stdout)
    ? ['warning: server files becomes unavailable: it can run only on n1']
    : []
  expect(stdout.match(/warning: .*/g) ?? []).toEqual(warnings)

  const { url, headers } = JSON.parse(readFileSync(at('.cursor/mcp.json'), 'utf8')).mcpServers.quorate
  const client = new Client({ name: 'editor', version: '1' })
  onTestFinished(() => client.close())
  await client.connect(new StreamableHTTPClientTransport(new URL(url), { requestInit: { headers } }))
  expect(JSON.stringify(await client.callTool({ name: 'memory__read_graph' }))).toContain('Hello, Grace!')
}, 300_000)
