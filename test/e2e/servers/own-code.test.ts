/** A team's own code: `apply` ships its folders, and `server update --watch` ships each edit. */
import { once } from 'node:events'
import { mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { directoryWith } from '../../features/servers/packages/archives.ts'
import { waitFor } from '../../wait.ts'
import { spawnCli } from '../built-cli.ts'
import { api } from '../server-api.ts'
import { hasSandbox, quorate, run, running, usePackageCluster } from './package-bed.ts'

usePackageCluster(() => ({ nodes: 1, config: { registry: { allowCommands: hasSandbox ? 'sandboxed' : true } } }))

const source = readFileSync(path.resolve(import.meta.dirname, '../../fixtures/volume-server.mjs'), 'utf8')
const code = (version: number) =>
  `Object.assign(globalThis, { version: ${version}, here: new URL('.', import.meta.url).pathname })\n${source}`
const project = (version: number) => ({ '.gitignore': 'build\n', 'build/main.mjs': code(version) })
const shown = async (name: string) => (await api(running(), `GET /servers/${name}`)).body
const entry = (upload: string, include = '[build]') =>
  `mcpServers:
  notes:
    command: node
    args: [build/main.mjs]
    rollout: { healthyMs: 0 }
    package: { upload: ${upload}, include: ${include} }\n`

/** The server's folder lies among the applied files, and has a JSON file of its own. */
function checkout(version: number, more = {}): string {
  const files = { ...project(version), 'package.json': '{}', '.env': 'TOKEN=secret', ...more }
  const inFolder = Object.entries(files).map(([name, text]) => [`deploy/code/${name}`, text])
  return path.join(directoryWith({ 'deploy/z.yaml': entry('code'), ...Object.fromEntries(inFolder) }), 'deploy')
}

it('applies a folder, and ships it again only after a change', async () => {
  const planned = await quorate('apply', checkout(1), '--dry-run')
  expect(planned, planned.stderr).toMatchObject({ code: 0, stdout: expect.stringContaining('+ add server notes') })
  expect(planned.stderr).not.toContain('uploaded')
  const added = await quorate('apply', checkout(1))
  expect(added).toMatchObject({ code: 0, stderr: expect.stringContaining('left out ".env"') })
  expect(await run('notes', `return [version, fs.existsSync(here + '../.env')]`)).toEqual([1, false])
  expect(await quorate('apply', checkout(1, { 'empty/': '' }))).toEqual({ code: 0, stdout: 'no changes\n', stderr: '' })

  const edited = checkout(2)
  const checked = await quorate('apply', edited, '--check')
  expect(checked).toMatchObject({ code: 1, stdout: expect.stringMatching(/package.upload: "\w{64}" -> ".*code"/) })
  expect(checked.stderr).not.toContain('uploaded')
  expect(await quorate('apply', edited)).toMatchObject({ code: 0 })
  expect(await run('notes', 'return version')).toBe(2)

  const broken = await quorate('apply', checkout(3, { 'build/main.mjs': ')(' }))
  expect(broken).toMatchObject({ code: 1, stderr: expect.stringContaining('is back at version 2') })
  expect(await quorate('apply', edited, '--check')).toMatchObject({ code: 0 })

  // Whoever changes the upload cannot claim that it has the files of the folder.
  const { uploadFingerprint } = await shown('notes')
  const { versions } = (await api(running(), 'GET /servers/notes/versions')).body
  const { upload } = versions[0].definition.package
  expect(await quorate('server', 'update', 'notes', '--set', `package.upload="${upload}"`)).toMatchObject({ code: 0 })
  const claimed = await quorate('server', 'update', 'notes', '--set', `package.fingerprint="${uploadFingerprint}"`)
  expect(claimed).toMatchObject({ code: 2, stderr: expect.stringContaining('unknown key') })
  expect(await quorate('apply', edited, '--check')).toMatchObject({ code: 1 })

  writeFileSync(path.join(edited, 'z.yaml'), 'groups: { empty: {} }')
  rmSync(path.join(edited, 'code'), { recursive: true })
  expect(await quorate('apply', edited, '--prune', '--yes')).toMatchObject({ code: 0 })
  expect((await shown('notes')).error.code).toBe('not-found')
})

it.each([
  [entry('absent'), 'there is no folder'],
  [entry('code', '[../z.yaml]'), 'package.include ../z.yaml: there is no such path inside'],
  [entry('code', 'build'), 'must be a list'],
  [entry('code', '[]'), 'list "build" in package.include'],
  [entry(`"${'0'.repeat(64)}"`), 'the cluster has no upload'],
  [`${entry('code')}    listen: web`, 'listen: expected a port such as 8000'],
  [`${entry('code')}  other: { url: 'https://example.org/mcp', timeoutMS: 5 }`, 'timeoutMS: unknown key'],
])('refuses a wrong upload, and sends nothing (%#)', async (text, message) => {
  const folder = checkout(1)
  // An apply that the cluster refuses may still have claimed the server's name for this file.
  writeFileSync(path.join(folder, 'z.yaml'), text.replace('notes:', 'refused:'))
  const { code: exitCode, stderr } = await quorate('apply', path.join(folder, 'z.yaml'))
  expect([exitCode, stderr]).toEqual([2, expect.stringContaining(message)])
  expect(stderr).not.toContain('uploaded')
})

it('refuses a wrong entry of server add and server update before it uploads', async () => {
  const command = ['--upload', directoryWith({ 'main.mjs': code(1) }), '--', 'node', 'main.mjs']
  const expectRefusal = async (words: string, message: string) => {
    const { code: exitCode, stderr } = await quorate('server', ...words.split(' '), ...command)
    expect(exitCode).not.toBe(0)
    expect(stderr).toContain(message)
    expect(stderr).not.toContain('uploaded')
  }
  await expectRefusal('add typed --set timeoutMS=5', 'timeoutMS: unknown key')
  await expectRefusal('add typed --volume --replicas 3', 'a server with a volume has one replica')
  await expectRefusal('add typed --stateless --set isolation=session', 'keep one')
  await expectRefusal('add ty__ped', 'invalid server name')
  expect(await quorate('server', 'add', 'typed', '--no-wait', ...command)).toMatchObject({ code: 0 })
  await expectRefusal('add typed', 'already exists')
  await expectRefusal('update typed --set timeoutMS=5', 'timeoutMS: unknown key')
  await expectRefusal('update typed --volume --replicas 3', 'a server with a volume has one replica')
})

it('gives the whole command for a project that needs a folder beside it, unless that may hold a secret', async () => {
  const top = directoryWith({
    'app/pyproject.toml': '[project]\ndependencies = ["common"]\n[tool.uv.sources]\ncommon = { path = "../common" }',
    'app/src/data/a': '',
    'common/pyproject.toml': '',
  })
  const options = [`--upload=${top}/app`, '--stateless', '--include', 'src/data', '--set', 'cwd=src']
  const refusalWith = async (...more: string[]) =>
    (await quorate('server', 'add', 'billing', ...options, ...more, '--', 'uv', 'run', 'app', '--include', 'a b'))
      .stderr
  const corrected = `--upload ${top} --include app/src/data --set cwd=app/src`
  expect(await refusalWith()).toContain(` server add billing ${corrected} --stateless -- uv run app --include 'a b'\n`)
  const withSecret = await refusalWith('-e', 'TOKEN=hunter2')
  expect(withSecret).toContain(`repeat the command with ${corrected}\n`)
  expect(withSecret).not.toContain('hunter2')
})

it('uploads no .env file that only the stored entry names', async () => {
  const upload = ['shared', '--upload', directoryWith({ ...project(1), '.env': 'TOKEN=secret' })]
  const added = await quorate('server', 'add', ...upload, '--include', 'build', '--', 'node', 'build/main.mjs')
  expect(added).toMatchObject({ code: 0 })
  for (const file of ['./.env/.', '.env']) {
    const changed = await quorate('server', 'update', 'shared', '--set', `package.include=[build, ${file}]`)
    expect(changed).toMatchObject({ code: 0 })
    const { code: exitCode, stderr } = await quorate('server', 'update', ...upload)
    expect([exitCode, stderr]).toEqual([2, expect.stringContaining(`add --include build --include ${file},`)])
    expect(stderr).not.toMatch(/^uploaded/m)
  }
  const named = await quorate('server', 'update', ...upload, '--include', 'build', '--include', '.env', '--force')
  expect(named).toMatchObject({ code: 0, stderr: expect.stringContaining('uploaded 3 files') })
})

it('deploys each edit until it is interrupted, and keeps the last good version and its data', async () => {
  const directory = directoryWith(project(1))
  const upload = ['edited', '--upload', directory]
  const added = await quorate('server', 'add', ...upload, '--include', 'build', '--', 'node', 'build/main.mjs')
  expect(added).toMatchObject({ code: 0 })
  await run('edited', `fs.writeFileSync(process.env.HOME + '/data', 'mine')`, { tool: 'write' })
  const answer = () => run('edited', `return [version, fs.readFileSync(process.env.HOME + '/data', 'utf8')]`)

  const failing = directoryWith({
    ...project(1),
    'package.json': JSON.stringify({ scripts: { preinstall: 'exit 1' } }),
    'package-lock.json': JSON.stringify({ lockfileVersion: 3, packages: { '': { hasInstallScript: true } } }),
  })
  const failed = await quorate('server', 'update', 'edited', '--upload', failing, '--install')
  expect(failed).toMatchObject({ code: 1, stderr: expect.stringContaining('last output of the install') })

  const watch = spawnCli(['server', 'update', ...upload, '--watch'], { env: { QUORATE_URL: running().url } })
  onTestFinished(() => void watch.kill('SIGKILL'))
  let printed = ''
  for (const stream of [watch.stdout, watch.stderr]) stream.on('data', (part) => (printed += part))
  const prints = (pattern: RegExp) =>
    waitFor(
      () => `${pattern} in ${printed}`,
      () => pattern.test(printed),
      90_000,
    )
  const build = (text: string) => {
    rmSync(path.join(directory, 'build'), { recursive: true })
    mkdirSync(path.join(directory, 'build'))
    writeFileSync(path.join(directory, 'build/main.mjs'), text)
  }
  await prints(/included by the server's package.include: "build"\n[^]*watching/)
  expect(printed).not.toContain('last output of the install')
  build(code(2))
  await prints(/version 3 of server edited serves after/)
  expect(await answer()).toEqual([2, 'mine'])

  writeFileSync(path.join(directory, 'build/main.mjs'), 'console.error("line", "one"); throw new Error("typo")')
  await prints(/version 4 failed.*\nversion 3 of server edited serves again/)
  await prints(/\tline one\n/)
  expect(await answer()).toEqual([2, 'mine'])

  build(code(4))
  await prints(/version 5 of server edited serves after/)

  rmSync(directory, { recursive: true })
  await prints(/is gone; waiting for it/)
  renameSync(directoryWith(project(5)), directory)
  await prints(/version 6 of server edited serves after/)
  renameSync(directory, path.join(directoryWith(), 'old'))
  renameSync(directoryWith(project(6)), directory)
  await prints(/version 7 of server edited serves after/)
  build(code(7))
  await prints(/version 8 of server edited serves after/)
  watch.kill('SIGINT')
  expect(await once(watch, 'exit')).toEqual([0, null])
  expect(await answer()).toEqual([7, 'mine'])
  expect((await shown('edited')).definition).not.toHaveProperty('rollout')
})

it.each([['--upload', '.', '--force'], ['--upload', '.', '--dry-run'], []])(
  'refuses --watch with %j',
  async (...flags) => {
    expect(await quorate('server', 'update', 'edited', '--watch', ...flags)).toMatchObject({ code: 2 })
  },
)
