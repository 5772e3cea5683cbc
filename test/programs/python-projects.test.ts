/** Uploaded Python projects on three nodes, with a private index on loopback. Needs uv and Python 3. */
import { execFile, spawnSync } from 'node:child_process'
import { chmodSync, mkdirSync, readdirSync, readFileSync, rmSync, symlinkSync } from 'node:fs'
import path from 'node:path'
import { promisify } from 'node:util'
import { afterEach, beforeEach, describe, expect, it, onTestFinished } from 'vitest'
import { startLocalCluster } from '../../scripts/lib/local-cluster.ts'
import { LocalRegistry } from '../../scripts/lib/local-registry.ts'
import { api, hostsOf, serverWhen } from '../e2e/server-api.ts'
import {
  cluster,
  env,
  hasSandbox,
  quorate,
  registry,
  run,
  running,
  scratch,
  token,
  usePackageCluster,
} from '../e2e/servers/package-bed.ts'
import { consoleScript, manifest, publishWheel, serve, write } from './python-bed.ts'

const listed = spawnSync('uv', ['python', 'list', '--only-installed', '--offline'], { encoding: 'utf8' }).stdout
/** n3 finds another version of Python first, if this machine has two. */
const pythons = [
  ...new Map(Array.from(listed.matchAll(/^cpython-(3\.\d\d)\S+ +(\/\S+)/gm), ([, version, file]) => [version, file])),
]

const config = { registry: { allowCommands: true } }
const acme = { UV_INDEX_ACME_USERNAME: 'ci', UV_INDEX_ACME_PASSWORD: token }

usePackageCluster(() => {
  const tools = (id: string): string => {
    const folder = path.join(scratch, `bin-${id}`)
    mkdirSync(folder)
    symlinkSync(spawnSync('sh', ['-c', 'command -v uv'], { encoding: 'utf8' }).stdout.trim(), `${folder}/uv`)
    symlinkSync((id === 'n3' ? pythons.at(-1) : pythons[0])[1], `${folder}/python3`)
    return folder
  }
  return {
    config,
    envOf: (id: string) => ({ PATH: `${tools(id)}:/usr/bin:/bin`, UV_NO_EDITABLE: '1', ...acme }),
  }
})

const lock = (name: string, variables = {}) =>
  promisify(execFile)('uv', ['lock', '--no-cache'], {
    cwd: path.join(scratch, name),
    env: { PATH: process.env.PATH, ...env, ...variables },
  })
const add = (name: string, ...args: string[]) =>
  quorate(
    'server',
    'add',
    name,
    '--upload',
    path.join(scratch, name),
    '--set',
    'rollout.healthyMs=0',
    '--set',
    `sandbox=${hasSandbox}`,
    ...args,
  )
const update = (name: string, ...args: string[]) =>
  quorate('server', 'update', name, '--upload', path.join(scratch, name), ...args)
const answer = (name: string) => run(name, '[version, part.version]')

/** An update rightly warns that the user who has called gets a new process. */
async function succeeds(command: ReturnType<typeof quorate>): Promise<void> {
  const { code, stderr } = await command
  expect([code, /warning(?!: this change gives 1 user a new process)/.test(stderr)], stderr).toEqual([0, false])
}

async function failOver(name: string): Promise<void> {
  await registry.stop()
  const [host] = await hostsOf(running(), name)
  await cluster.node(host).kill('SIGKILL')
  await hostsOf(running(), name, 1, host)
  await cluster.node(host).restart()
}

/** Waits until every node has a build, so that the index can be switched off. */
const isReadyEverywhere = (name: string) => serverWhen(running(), name, (server) => server.package.nodes.length === 3)

describe('an uploaded Python project', () => {
  beforeEach(() => {
    registry.token = null
  })
  afterEach(async () => {
    await registry.resume()
    for (const { name } of (await api(running(), 'GET /servers')).body.servers) await quorate('server', 'remove', name)
  })

  it('is installed from its lock file, and changes, rolls back and fails over without the index', async () => {
    for (const name of ['part', 'linter']) publishWheel(name, '1.0')
    const other = await LocalRegistry.start()
    for (const name of ['part', 'linter']) publishWheel(name, '1.0', other)
    write('weather', {
      'pyproject.toml': manifest('"part"', '[dependency-groups]\ndev = ["linter"]'),
      'server.py': serve(1),
    })
    await lock('weather', { UV_DEFAULT_INDEX: other.indexUrl })
    await other.stop()
    publishWheel('part', '1.1')
    await succeeds(add('weather', '--', 'uv', 'run', 'server.py'))
    expect(await run('weather', '[part.version, __import__("linter").version]')).toEqual(['1.0', '1.0'])
    await isReadyEverywhere('weather')

    await registry.stop()
    write('weather', { 'server.py': serve(2) })
    await succeeds(update('weather'))
    expect(await answer('weather')).toEqual([2, '1.0'])

    write('weather', { 'server.py': serve(3), 'pyproject.toml': manifest('"part>=1.1"') })
    expect(await update('weather')).toMatchObject({
      code: 1,
      stderr: expect.stringMatching(/failed to install.*Connection re/),
    })
    expect(await answer('weather')).toEqual([2, '1.0'])

    await registry.resume()
    expect(await update('weather')).toMatchObject({
      code: 0,
      stderr: expect.stringMatching(/warning: .*uv\.lock does not match.*part/),
    })
    expect(await answer('weather')).toEqual([3, '1.1'])
    await lock('weather')
    await succeeds(update('weather'))
    await isReadyEverywhere('weather')

    await registry.stop()
    expect(await quorate('server', 'rollback', 'weather', '2')).toMatchObject({ code: 0 })
    await failOver('weather')
    expect(await answer('weather')).toEqual([2, '1.0'])

    const [backup, dir] = [path.join(scratch, 'backup'), path.join(scratch, 'restored')]
    expect(await quorate('snapshot', 'save', backup)).toMatchObject({ code: 0 })
    const restore = await quorate('snapshot', 'restore', backup, '--data-dir', `${dir}/n1/data`, '--node-id', 'n1')
    expect(restore).toMatchObject({ code: 0 })
    const secret = { QUORATE_CLUSTER_SECRET_FILE: `${cluster.dir}/secret` }
    const restored = await startLocalCluster({ nodes: 1, dir, env: { ...env, ...secret }, config })
    onTestFinished(() => restored.stop().then(() => undefined))
    expect(await run('weather', '[version, part.version]', { node: restored.nodes[0] })).toEqual([2, '1.0'])
  })

  it('runs a console script from a src layout, and keeps only its data in the volume', async () => {
    write('notes', { 'pyproject.toml': manifest('"part==1.0"', consoleScript), 'src/app/__init__.py': serve(1) })
    await lock('notes')
    await succeeds(add('notes', '--volume', '--', 'uv', 'run', 'app'))
    const data = 'pathlib.Path(__file__).with_name("notes.txt")'
    await run('notes', `${data}.write_text("saved")`, { tool: 'write' })
    await isReadyEverywhere('notes')
    await registry.stop()
    write('notes', { 'src/app/__init__.py': serve(2) })
    await succeeds(update('notes'))
    await failOver('notes')
    expect(await run('notes', `[version, ${data}.read_text(), sorted(os.listdir())]`)).toEqual([
      2,
      'saved',
      ['pyproject.toml', 'src', 'uv.lock'],
    ])
  })

  it("keeps the versions of a script's metadata on every node, after the index has published newer ones", async () => {
    write('script', {
      'server.py': `# /// script\n# requires-python = ">=3.10"\n# dependencies = ["part"]\n# ///${serve(1)}`,
    })
    await succeeds(add('script', '--where', 'node=n1', '--', 'uv', 'run', 'server.py'))
    publishWheel('part', '1.2')
    expect(await quorate('server', 'update', 'script', '--where', 'node=n3')).toMatchObject({ code: 0 })
    expect(await quorate('server', 'restart', 'script')).toMatchObject({ code: 0 })
    expect(await answer('script')).toEqual([1, '1.1'])
    expect(await hostsOf(running(), 'script')).toEqual(['n3'])
  })

  it('installs requirements.txt with --install, which the error names', async () => {
    write('listed', { 'requirements.txt': '-r base.txt\n', 'base.txt': 'part<1.2\n', 'server.py': serve(1) })
    expect((await add('listed', '--', 'python3', 'server.py')).stdout).toMatch(/No module named 'part'.*--install/)
    expect(await quorate('server', 'update', 'listed', '--install')).toMatchObject({ code: 0 })
    await isReadyEverywhere('listed')
    await failOver('listed')
    expect(await answer('listed')).toEqual([1, '1.1'])
  })

  it('keeps what a build has written into the project, and builds again after any change', async () => {
    const backend = `import os, pathlib, zipfile
def build_editable(folder, *args, **more):
    pathlib.Path('built.py').write_text('text = %r' % (pathlib.Path('source.txt').read_text() + os.environ.get('CFLAGS', '') + os.environ.get('OTHER', '') + os.environ.get('CMAKE_ARGS', '')))
    with zipfile.ZipFile(folder + '/app-1-py3-none-any.whl', 'w') as wheel:
        wheel.writestr('app-1.dist-info/METADATA', 'Metadata-Version: 2.1\\nName: app\\nVersion: 1\\n')
        wheel.writestr('app-1.dist-info/WHEEL', 'Wheel-Version: 1.0\\nRoot-Is-Purelib: true\\nTag: py3-none-any\\n')
        wheel.writestr('app-1.dist-info/RECORD', '')
    return 'app-1-py3-none-any.whl'`
    const build = '[build-system]\nrequires = []\nbuild-backend = "backend"\nbackend-path = ["."]'
    write('built', {
      'pyproject.toml': manifest('"part"', build),
      'backend.py': backend,
      'source.txt': 'one',
      'server.py': serve(1),
    })
    await succeeds(add('built', '--volume', '--', 'uv', 'run', 'server.py'))
    expect(await run('built', '__import__("built").text')).toBe('one')
    write('built', { 'source.txt': 'two' })
    await succeeds(update('built'))
    expect(await run('built', '__import__("built").text')).toBe('two')
    await api(running(), 'PUT /credentials/licence', { value: 'a-stored-licence' })
    const variables = ['CFLAGS=-O3', 'OTHER=private', 'CMAKE_ARGS=-DKEY=${credential:licence}']
    const updated = await quorate('server', 'update', 'built', ...variables.flatMap((each) => ['-e', each]))
    expect(updated).toMatchObject({ code: 0 })
    expect(await run('built', '__import__("built").text')).toBe('two-O3')
  })

  it('adds the packages of --with', async () => {
    write('added', { 'server.py': serve(1) })
    await succeeds(add('added', '--', 'uv', 'run', '--with', 'part<1.1', 'python', 'server.py'))
    expect(await answer('added')).toEqual([1, '1.0'])
  })

  it("installs the project in the script's folder, as uv does", async () => {
    for (const version of ['1.0', '1.1']) publishWheel('part', version)
    write('nested', {
      'pyproject.toml': manifest('"part==1.1"'),
      'srv/pyproject.toml': manifest('"part==1.0"'),
      'srv/server.py': serve(1),
    })
    await succeeds(add('nested', '--', 'uv', 'run', 'srv/server.py'))
    expect(await answer('nested')).toEqual([1, '1.0'])
    write('beside', { 'app/pyproject.toml': manifest('"part==1.0"'), 'scripts/server.py': serve(1) })
    await succeeds(add('beside', '--', 'uv', 'run', '--directory', 'app', '../scripts/server.py'))
    expect(await answer('beside')).toEqual([1, '1.0'])
  })

  it('asks for --project if an older uv would take another project', async () => {
    publishWheel('part', '1.0')
    const real = spawnSync('sh', ['-c', 'command -v uv'], { encoding: 'utf8' }).stdout.trim()
    const folder = write('older', { uv: `#!/bin/sh\n[ "$1" = --version ] && exec echo uv 0.11.3\nexec ${real} "$@"` })
    chmodSync(`${folder}/uv`, 0o755)
    write('twice', {
      'pyproject.toml': manifest(''),
      'a/pyproject.toml': manifest('"part==1.0"'),
      'a/server.py': serve(1),
    })
    const command = ['--', `${folder}/uv`, 'run']
    const { stderr } = await add('twice', '--install', '--set', 'sandbox=false', ...command, 'a/server.py')
    expect(stderr).toMatch(/^error: .*runs the script with pyproject\.toml.*--project/m)
    expect(await update('twice', ...command, '--project', 'a', 'a/server.py')).toMatchObject({ code: 0 })
    expect(await answer('twice')).toEqual([1, '1.0'])
  })

  it('runs uv on each node after an update to a command that would not get the default', async () => {
    publishWheel('part', '1.0')
    write('changed', { 'pyproject.toml': manifest('"part==1.0"'), 'server.py': serve(1), settings: 'A=1' })
    await succeeds(add('changed', '--set', 'sandbox=false', '--', 'uv', 'run', 'server.py'))
    const { code, stderr } = await quorate(
      'server',
      'update',
      'changed',
      '--',
      'uv',
      'run',
      '--env-file=settings',
      'server.py',
    )
    expect([code, stderr], stderr).toEqual([
      0,
      expect.stringContaining('no longer has its dependencies installed once'),
    ])
    expect(await run('changed', 'os.environ["A"]')).toBe('1')
    const again = await quorate('server', 'update', 'changed', '--install', '--', 'uv', 'run', 'server.py')
    expect([again.code, again.stderr], again.stderr).toEqual([0, expect.stringContaining('no longer uses its .venv')])
  })

  it('keeps the node_modules of the upload, which uv does not install', async () => {
    publishWheel('part', '1.0')
    write('mixed', {
      'server.py': serve(1),
      'pyproject.toml': manifest('"part<1.1"'),
      'node_modules/tool/index.js': '',
    })
    await succeeds(add('mixed', '--', 'uv', 'run', 'server.py'))
    expect(await run('mixed', 'os.listdir("node_modules")')).toEqual(['tool'])
  })

  it('runs in the .venv that it ships, if that has its own Python', async () => {
    const venv = `${write('shipped', { 'server.py': serve(1) })}/.venv`
    await promisify(execFile)('/usr/bin/python3', ['-m', 'venv', '--copies', '--without-pip', venv])
    rmSync(`${venv}/.gitignore`, { force: true })
    const [lib] = readdirSync(`${venv}/lib`)
    write('shipped', { [`.venv/lib/${lib}/site-packages/part.py`]: 'version = "shipped"' })
    const { stderr } = await add('shipped', '--', 'uv', 'run', 'server.py')
    expect(stderr).toContain('runs uv on each node, because the upload has its own .venv')
    expect(await answer('shipped')).toEqual([1, 'shipped'])
  })

  it('runs the new code after an update, even if the node asks uv for installs that are not editable', async () => {
    const files = (version: number) => ({
      'pyproject.toml': manifest('"part<1.1"', consoleScript),
      'src/app/__init__.py': serve(version),
    })
    publishWheel('part', '1.0')
    write('edited', files(1))
    await succeeds(add('edited', '--', 'uv', 'run', 'app'))
    write('edited', files(2))
    await succeeds(update('edited'))
    expect(await answer('edited')).toEqual([2, '1.0'])
  })

  // A registered server's sandbox never reaches the node's loopback, so these indexes need a server without one.
  it("installs from a private index with the entry's token, never with the node's, and stores none", async () => {
    const own = await LocalRegistry.start({ token })
    publishWheel('part', '0.9', own)
    const unconfined = ['--set', 'sandbox=false']
    const index = `[tool.uv.sources]\npart = { index = "acme" }\n[[tool.uv.index]]\nname = "acme"\nurl = "${own.indexUrl}"\nexplicit = true`
    write('private', { 'pyproject.toml': manifest('"part"', index), 'server.py': serve(1) })
    await lock('private', acme)
    own.requests.length = 0
    const added = await add('private', '--', 'uv', 'run', 'server.py')
    expect([added.code, own.requests.length > 0]).toEqual([1, !hasSandbox])
    expect((await update('private', ...unconfined)).stderr).toMatch(
      /^error: the package .*401.*UV_INDEX_NAME_USERNAME/m,
    )
    const variables = Object.entries(acme).flatMap((pair) => ['-e', pair.join('=')])
    expect(await update('private', ...variables)).toMatchObject({ code: 0 })
    expect(await answer('private')).toEqual([1, '0.9'])

    write('named', { 'pyproject.toml': manifest('"part"'), 'server.py': serve(1) })
    const variable = `UV_DEFAULT_INDEX=${own.indexUrl.replace('//', `//ci:${token}@`)}`
    expect(await add('named', ...unconfined, '-e', variable, '--', 'uv', 'run', 'server.py')).toMatchObject({ code: 0 })
    expect(await answer('named')).toEqual([1, '0.9'])

    const wheel = `${own.url}files/part-0.9-py3-none-any.whl`
    const withToken = (url: string) => url.replace('//', '//ci:${ACCESS}@')
    const lists = { direct: `part @ ${withToken(wheel)}`, indexed: `--index-url ${withToken(own.indexUrl)}\npart` }
    for (const [name, text] of Object.entries(lists)) {
      write(name, { 'requirements.txt': text, 'server.py': serve(1) })
      const command = ['uv', 'run', '--with-requirements', 'requirements.txt', 'server.py']
      const { code, stderr } = await add(name, ...unconfined, '-e', `ACCESS=${token}`, '--', ...command)
      expect(code, stderr).toBe(0)
      expect(await answer(name)).toEqual([1, '0.9'])
    }

    write('variable', { 'requirements.txt': '--index-url ${INDEX}\npart', 'server.py': serve(1) })
    const url = `INDEX=${own.indexUrl.replace('//', `//ci:${token}@`)}`
    await add('variable', ...unconfined, '--install', '-e', url, '--', 'python', 'server.py')
    expect(await answer('variable')).toEqual([1, '0.9'])
    const dependency = JSON.stringify(lists.direct)
    write('declared', { 'pyproject.toml': manifest(dependency), 'server.py': serve(1) })
    write('inline', { 'server.py': `# /// script\n# dependencies = [${dependency}]\n# ///${serve(1)}` })
    for (const name of ['declared', 'inline']) {
      const { code, stderr } = await add(name, ...unconfined, '-e', `ACCESS=${token}`, '--', 'uv', 'run', 'server.py')
      expect(code, stderr).toBe(0)
      expect(await answer(name)).toEqual([1, '0.9'])
    }

    own.token = null
    write('listed', { 'requirements.txt': `--index-url ${own.indexUrl}\npart\n`, 'server.py': serve(1) })
    await succeeds(add('listed', ...unconfined, '--install', '--', 'python', 'server.py'))
    expect(await answer('listed')).toEqual([1, '0.9'])
    await own.stop()
    const stored = readdirSync(`${running().dataDir}/blobs`, { recursive: true, withFileTypes: true })
    const blobs = stored
      .filter((each) => each.isFile())
      .map((each) => readFileSync(path.join(each.parentPath, each.name)))
    expect(blobs.filter((blob) => blob.includes('"locked"')).length).toBeGreaterThan(2)
    expect(blobs.some((blob) => blob.includes(token))).toBe(false)
  })

  it('names .python-version, and the versions of the nodes, if none has that Python', async () => {
    write('future', { 'pyproject.toml': manifest(''), '.python-version': '3.99\n', 'server.py': serve(1) })
    const { stderr } = await add('future', '--', 'uv', 'run', 'server.py')
    expect(stderr).toMatch(
      /\.python-version asks for Python 3\.99, which this node lacks \(n1 has 3\.\d+.*; n3 has 3\./,
    )
    expect(stderr).not.toContain('--install-host')
  })

  it('can run uv itself, with the index of its node', async () => {
    for (const name of ['part', 'extra']) publishWheel(name, '1.0')
    write('own', { 'pyproject.toml': manifest('"part"'), 'server.py': serve(1) })
    await succeeds(add('own', '--', 'uv', 'run', 'server.py'))
    const command =
      "['uv', 'run', '--no-project', '--with', 'extra', 'python', '-c', 'import extra; print(extra.version)']"
    expect(await run('own', 'os.access(os.environ["UV"], os.X_OK)')).toBe(true)
    expect(await run('own', `__import__('subprocess').check_output(${command}, text=True)`)).toBe('1.0\n')
  })

  it('runs uv on each node, with a warning, if only the default install fails', async () => {
    const backend = `import os, zipfile
def build_editable(folder, *args, **more):
    os.environ['FLAVOUR']
    with zipfile.ZipFile(folder + '/app-1-py3-none-any.whl', 'w') as wheel:
        wheel.writestr('app-1.dist-info/METADATA', 'Metadata-Version: 2.1\\nName: app\\nVersion: 1\\n')
        wheel.writestr('app-1.dist-info/WHEEL', 'Wheel-Version: 1.0\\nRoot-Is-Purelib: true\\nTag: py3-none-any\\n')
        wheel.writestr('app-1.dist-info/RECORD', '')
    return 'app-1-py3-none-any.whl'
build_wheel = build_editable`
    const build = '[build-system]\nrequires = []\nbuild-backend = "backend"\nbackend-path = ["."]'
    const files = { 'pyproject.toml': manifest('"part"', build), 'backend.py': backend, 'server.py': serve(1) }
    publishWheel('part', '1.0')
    for (const name of ['default', 'asked', 'personal', 'hurried', 'pending']) write(name, files)
    const command = ['-e', 'FLAVOUR=plain', '--', 'uv', 'run', 'server.py']
    const warning = /warning: server \w+ runs uv on each node, .*install has failed: .*server update \w+ --install/
    const added = await add('default', '--json', ...command)
    expect(added).toMatchObject({ code: 0, stderr: expect.stringMatching(warning) })
    expect([JSON.parse(added.stdout).isServing, (await answer('default'))[0]]).toEqual([true, 1])
    expect(await add('asked', '--install', ...command)).toMatchObject({
      code: 1,
      stderr: expect.stringMatching(/^error: the package .*Failed to build `app`: KeyError: 'FLAVOUR'/m),
    })
    expect(await add('personal', '-e', 'TOKEN=${personal:token}', ...command)).toMatchObject({
      code: 0,
      stderr: expect.stringMatching(warning),
    })
    const hurried = await add('hurried', '--no-wait', '--json', ...command)
    expect(hurried.stderr).toContain('runs uv on each node, because this command does not wait')
    expect(JSON.parse(hurried.stdout).definition.package).not.toHaveProperty('install')
    expect((await answer('hurried'))[0]).toBe(1)
    expect((await add('pending', '--where', 'gpu=yes', ...command)).stderr).toContain('no node can try an install')
    expect(await quorate('server', 'update', 'pending', '--set', 'placement.where=null')).toMatchObject({ code: 0 })
    expect((await answer('pending'))[0]).toBe(1)

    const { upload } = JSON.parse(added.stdout).definition.package
    const json = {
      command: 'uv',
      args: ['run', 'server.py'],
      env: { FLAVOUR: 'plain' },
      sandbox: hasSandbox,
      package: { upload },
    }
    const file = `${write('filed', { 'entry.json': JSON.stringify({ ...json, disabled: true }) })}/entry.json`
    expect(await quorate('server', 'add', 'filed', '-f', file)).toMatchObject({ code: 0 })
    expect(await quorate('server', 'enable', 'filed')).toMatchObject({ code: 0 })
    expect((await answer('filed'))[0]).toBe(1)
    const entry = `{ command: uv, args: [run, server.py], env: { FLAVOUR: plain }, sandbox: ${hasSandbox}, package: { upload: "${upload}" } }`
    const folder = write('declared', { 'cluster.yaml': `mcpServers:\n  declared: ${entry}\n` })
    const apply = (...flags: string[]) => quorate('apply', `${folder}/cluster.yaml`, '--owner', 'team', ...flags)
    expect(await apply()).toMatchObject({ code: 0, stderr: expect.stringMatching(warning) })
    expect((await answer('declared'))[0]).toBe(1)
    expect(await apply('--check')).toMatchObject({ code: 0 })
  })

  it('names the dependency that has no such version', async () => {
    publishWheel('part', '1.0')
    write('unsolvable', { 'pyproject.toml': manifest('"part==99"'), 'server.py': serve(1) })
    const { stderr } = await add('unsolvable', '--', 'uv', 'run', 'server.py')
    expect(stderr).toMatch(/failed to install.*part==99/)
    write('unsolvable', { 'pyproject.toml': manifest('"part==1.0"') })
    expect((await update('unsolvable')).stderr).toContain('has its dependencies from')
  })

  it('says that a command must speak over stdio, if it only listens', async () => {
    write('listens', { 'server.py': 'import time\ntime.sleep(600)' })
    const { stdout } = await add('listens', '--set', 'startTimeoutMs=2000', '--', 'uv', 'run', 'server.py')
    expect(stdout).toContain('a command must speak MCP over stdio')
  })
})
