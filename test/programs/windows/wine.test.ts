/**
 * A colleague's whole path with Node.js for Windows under Wine, against a node on Linux. Both use the same `dist/`, as
 * with WSL.
 */
import { execFileSync, spawn, spawnSync, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import * as fs from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { builtCli, repositoryRoot } from '../../../scripts/lib/node-process.ts'
import { runAgainst } from '../../cli/fake-node.ts'
import { waitFor } from '../../wait.ts'
import { roomyAddresses } from '../../e2e/roomy-addresses.ts'
import { fixture } from '../../e2e/server-api.ts'
import { execCliSync, spawnCli } from '../../e2e/built-cli.ts'

const windowsNode = process.env['WINDOWS_NODE_DIR'] ?? path.join(repositoryRoot, 'node_modules/.cache/quorate-windows')
const dir = fs.mkdtempSync(path.join(tmpdir(), 'quorate-wine-'))
const at = (name: string) => path.join(dir, name)
const here = (name: string) => path.join(import.meta.dirname, name)
const onWindows = (file: string) => `Z:${file.replaceAll('/', '\\')}`
const fromWindows = (file: string) => at(`wine/drive_c${file.slice(2).replaceAll('\\', '/')}`)
const wineEnv = {
  PATH: process.env['PATH'],
  HOME: dir,
  LANG: 'C.UTF-8',
  WINEPREFIX: at('wine'),
  WINEDEBUG: '-all',
  // Otherwise Wine offers to download Mono and Gecko.
  WINEDLLOVERRIDES: 'mscoree=;mshtml=',
  WINEPATH: onWindows(at('programs')),
  NODE_SKIP_PLATFORM_CHECK: '1',
  NODE_OPTIONS: `--no-deprecation --require Z:${here('wine-preload.cjs')}`,
}
const adminEnv: Record<string, string> = {}
let [url, profile] = ['', '']
let node: ChildProcess | undefined
const operator = (line: string, ...more: string[]) => runAgainst(url, [...line.split(' '), ...more], { env: adminEnv })

/** Node.js under Wine cannot write to a pipe of Linux, so its output goes to files. */
async function windows(...args: string[]) {
  const outputs = ['stdout', 'stderr'].map((name) => fs.openSync(at(name), 'w'))
  const stdio = ['ignore' as const, ...outputs]
  const [code] = await once(
    spawn('wine', [path.join(windowsNode, 'node.exe'), ...args], { cwd: dir, env: wineEnv, stdio }),
    'exit',
  )
  for (const output of outputs) fs.closeSync(output)
  return { code, stdout: fs.readFileSync(at('stdout'), 'utf8'), stderr: fs.readFileSync(at('stderr'), 'utf8') }
}

async function quorate(...args: string[]) {
  const { code, stdout, stderr } = await windows(onWindows(builtCli), ...args)
  if (code !== 0) throw new Error(`quorate ${args[0]} exited with ${code}: ${stderr}`)
  return stdout
}

beforeAll(async () => {
  execFileSync('bash', [here('install.sh'), windowsNode], { stdio: 'inherit' })
  const port = (await roomyAddresses())['http'].split(':')[1]
  url = `https://127.0.0.1:${port}`
  await operator(`init --hosts 127.0.0.1 --port ${port}`, at('cluster'))
  adminEnv['QUORATE_CA_FILE'] = at('cluster/ca.pem')
  adminEnv['QUORATE_API_KEY'] = fs.readFileSync(at('cluster/admin.key'), 'utf8').trim()
  const config = at('cluster/n1/cluster.yaml')
  fs.writeFileSync(config, fs.readFileSync(config, 'utf8').replace('allowCommands: sandboxed', 'allowCommands: true'))
  node = spawnCli(['start', '--config', config], { stdio: 'ignore' })
  await waitFor('the node', async () => (await operator('kv put up true')).code === 0, 90_000, 300)
  const { command, args } = fixture('echo')
  for (const name of ['echo', 'other']) {
    const { code, stderr } = await operator(`server add ${name} --stateless --`, command, ...args)
    if (code !== 0) throw new Error(stderr)
  }
  // Leaves a code cache of Linux in dist/.
  execCliSync(['status', '--url', url], { env: adminEnv })
  profile = (await windows('-p', 'process.env.USERPROFILE')).stdout.trim()
}, 1_800_000)

afterAll(async () => {
  if (node?.kill('SIGTERM')) await once(node, 'exit')
  // Waits for the Wine server of this prefix, which exits a few seconds after its last program.
  spawnSync('wineserver', ['--wait'], { env: wineEnv })
  fs.rmSync(dir, { recursive: true, force: true })
})

it('connects, and finds a client by its program', async () => {
  fs.mkdirSync(at('programs'))
  fs.writeFileSync(at('programs/cursor.cmd'), '')
  const link = (await operator('invite ada --role admin')).stdout.trim()
  const { clients } = JSON.parse(await quorate('connect', link, '--servers', 'echo', '--json'))
  expect(clients).toMatchObject([{ client: 'cursor', file: `${profile}\\.cursor\\mcp.json`, action: 'add' }])
  expect(await quorate('offer')).toMatch(/server\techo\t8.*server\tother\t8/s)
})

it('calls a tool through the entry, also after rotations while the login file is open', async () => {
  const logins = `${profile}\\AppData\\Roaming\\quorate\\logins.json`
  const ran = await windows(onWindows(here('editor.mjs')), `${profile}\\.cursor\\mcp.json`, onWindows(builtCli), logins)
  expect(ran).toMatchObject({ code: 0 })
  expect(JSON.parse(ran.stdout)).toEqual({
    tools: Array(8).fill(expect.stringMatching(/^echo__/)),
    calls: ['grüß', 'rotated', 'again'],
    brief: { code: 0, stderr: expect.stringContaining('has a new secret') },
    long: { code: 1, stderr: expect.stringContaining('run this command again to finish') },
    repeated: { code: 0, stderr: expect.stringContaining('has a new secret') },
  })
  expect(fs.readdirSync(path.dirname(fromWindows(logins))).sort()).toEqual([
    expect.stringMatching(/^ca-/),
    'logins.json',
  ])
})

it('uploads a server that a script starts', async () => {
  const { command, args } = fixture('echo')
  fs.mkdirSync(at('upload/bin'), { recursive: true })
  fs.writeFileSync(at('upload/run.sh'), '#!/bin/sh\nexec ./bin/helper\n')
  fs.writeFileSync(at('upload/bin/helper'), `#!/bin/sh\nexec '${command}' '${args[0]}'\n`)
  await quorate('server', 'add', 'uploaded', '--stateless', '--upload', 'upload', '--', './run.sh')
  expect(await quorate('tool', 'call', 'uploaded__echo', '--args', '{"text":"uploaded"}')).toContain('uploaded')
})

it('saves a backup that Linux reads, and replaces it', async () => {
  await quorate('snapshot', 'save', 'backup')
  await quorate('snapshot', 'save', 'backup', '--force')
  expect(JSON.parse((await operator('snapshot inspect --json', at('backup'))).stdout)).toMatchObject({ keys: 1 })
})

it('takes the forms that PowerShell passes, and answers in its syntax', async () => {
  expect(await quorate('init', 'new', '--hosts', 'a.example', 'b.example')).toContain(
    "$env:QUORATE_URL = 'https://a.example:6270,https://b.example:6270'",
  )
  const { stderr } = await windows(onWindows(builtCli), 'server', 'add', 'm', 'npx', '-y', 'package')
  expect(stderr).toContain("server add m '--' npx -y")
})
