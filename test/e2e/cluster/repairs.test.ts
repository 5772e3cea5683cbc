/** The commands that repair a cluster from `quorate create`, after a mistake or a loss. The tests build on each other. */
import { execFileSync, spawnSync } from 'node:child_process'
import {
  chmodSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import path from 'node:path'
import { afterAll, expect, it } from 'vitest'
import { parse, stringify } from 'yaml'
import { builtCli } from '../../../scripts/lib/node-process.ts'
import { waitFor } from '../../wait.ts'
import { CreatedCluster } from '../created-cluster.ts'

const cluster = new CreatedCluster()
afterAll(() => cluster.close())

const until = (what: string, isDone: () => unknown) => waitFor(what, isDone, 90_000)
const newLink = async (...flags: string[]) => (await cluster.json('token', 'create', ...flags)).link
const fileOf = (machine: string) => parse(cluster.read(machine, 'cluster.yaml'))
const canActAsUser =
  process.getuid?.() === 0 && spawnSync(process.execPath, [builtCli, '--version'], { uid: 4242, cwd: '/' }).status === 0

function edit(machine: string, change: (file) => void): void {
  const file = fileOf(machine)
  change(file)
  writeFileSync(cluster.at(machine, 'cluster.yaml'), stringify(file))
}

it('create finishes after an attempt that was interrupted before its last step', async () => {
  await cluster.create('a')
  await cluster.stop('a')
  renameSync(cluster.at('a', 'cluster.yaml'), cluster.at('a', 'cluster.yaml.creating'))
  expect((await cluster.create('a')).stderr).toContain('node n1 is ready')
  expect(await cluster.json('whoami')).toMatchObject({ principal: 'key:admin' })
})

it('join finds the link in a pasted command', async () => {
  const link = await newLink()
  const args = ['join', '-', cluster.at('b'), '--port', String(await cluster.portOf('b')), '--no-vote']
  expect((await cluster.launch('b', args, `sudo quorate join '${link}' --service\n`)).stderr).toContain(
    'node n2 is ready',
  )
})

it('join --replace keeps a file that needs a variable, and moves one aside that can never work', async () => {
  const server = { url: 'http://127.0.0.1:1/mcp', headers: { Authorization: '${TOKEN}' } }
  await cluster.stop('b')
  edit('b', (file) => (file.mcpServers = { api: server }))
  // The node that follows in the foreground does need the variable.
  expect((await cluster.join('b', await newLink(), '--replace')).stderr).toMatch(/wrote .*TOKEN is not set/s)
  expect(fileOf('b').mcpServers).toEqual({ api: server })
  for (const text of [`${cluster.read('b', 'cluster.yaml')}\nunknown: 1`, 'a: [']) {
    writeFileSync(cluster.at('b', 'cluster.yaml'), text)
    const link = await newLink()
    expect(await cluster.join('b', link)).toMatchObject({ code: 2, stderr: expect.stringContaining('add --replace') })
    expect((await cluster.join('b', link, '--replace', '--no-vote')).stderr).toMatch(
      /moved the old configuration.*is ready/s,
    )
    await cluster.stop('b')
  }
})

it.runIf(canActAsUser)(
  "join --replace as root follows no link of the node's user, and runs the node as that user",
  async () => {
    const precious = path.join(cluster.root, 'precious')
    mkdirSync(path.join(precious, 'stopped'), { recursive: true })
    writeFileSync(path.join(precious, 'stopped/file'), 'precious')
    chmodSync(cluster.root, 0o755)
    const plant = (name: string, target: string) => {
      symlinkSync(path.join(precious, target), cluster.at('b', name))
      execFileSync('chown', ['-hR', '4242:4242', cluster.at('b')])
    }
    const link = await newLink()
    plant('data/founding', '')
    for (const name of ['data/tls/node.pem.new', 'data/joining.key.new', 'cluster.yaml.new'])
      plant(name, 'stopped/file')
    const refused = await cluster.join('b', link, '--replace')
    expect(readFileSync(path.join(precious, 'stopped/file'), 'utf8')).toBe('precious')
    expect(refused.code).toBe(1)
    rmSync(cluster.at('b', 'data/founding'))
    expect((await cluster.join('b', link, '--replace')).stderr).toMatch(/runs as the user with id 4242.*is ready/s)
    await cluster.stop('b')
    expect(readFileSync(path.join(precious, 'stopped/file'), 'utf8')).toBe('precious')
    const owners = readdirSync(cluster.at('b'), { recursive: true }).map(
      (name) => statSync(cluster.at('b', String(name))).uid,
    )
    expect(new Set(owners)).toEqual(new Set([4242]))
  },
)
