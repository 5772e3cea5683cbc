/** Uploaded servers on three real nodes, and the files that they write. */
import { randomBytes } from 'node:crypto'
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { afterEach, describe, expect, it } from 'vitest'
import { directoryWith, tarOf, zipOf } from '../../features/servers/packages/archives.ts'
import { api, call, hostsOf } from '../server-api.ts'
import { cluster, hasSandbox, quorate, run, running, usePackageCluster } from './package-bed.ts'

usePackageCluster(() => ({ config: { registry: { allowCommands: true } } }))

/** The status would show the warnings of earlier tests. */
afterEach(async () => {
  for (const { name } of (await api(running(), 'GET /servers')).body.servers)
    await api(running(), `DELETE /servers/${name}`)
})

const cli = (...args: string[]) => quorate('server', ...args)

const library = readFileSync(path.resolve(import.meta.dirname, '../../fixtures/raw-server.mjs'), 'utf8')

/** A server whose tool returns the greeting, and the files in its working directory. */
const main = (greeting: string): string => `
  import { readdirSync } from 'node:fs'
  import { serve, text } from 'raw/server.mjs'
  const run = () => text(JSON.stringify([${JSON.stringify(greeting)}, ...readdirSync('.').sort()]))
  serve({ name: 'greeter', tools: { greet: { run } } })`

async function greeting(server: string): Promise<unknown> {
  const { body } = await call(running(), `${server}__greet`)
  return JSON.parse((body.result ?? body).content?.[0].text ?? JSON.stringify(body))
}

const post = async (body: Buffer) => {
  const response = await fetch(`${cluster.node('n3').url}/v1/packages`, { method: 'POST', body })
  return { status: response.status, body: await response.json() }
}

describe('an uploaded server', () => {
  it('runs in its copy, is updated and rolled back, and moves to another node', async () => {
    const directory = directoryWith({
      '.gitignore': 'node_modules\ndist\n.env\n',
      '.env': 'TOKEN=secret',
      '.git/HEAD': 'ref',
      'dist/main.mjs': main('hello'),
      'node_modules/raw/server.mjs': library,
    })
    const upload = ['greeter', '--upload', directory]
    const command = ['--set', 'rollout.healthyMs=200', '--', process.execPath, 'dist/main.mjs']
    const refused = await cli('add', ...upload, ...command)
    expect(refused.stderr).toContain('"dist/main.mjs", which Git ignores; to upload it, add: --include dist')
    expect([refused.code === 0, (await api(running(), 'GET /servers/greeter')).status]).toEqual([false, 404])

    const added = await cli('add', ...upload, '--include', 'dist', ...command)
    expect(added).toMatchObject({ code: 0, stderr: expect.stringMatching(/left out by .*"\.env"\nuploaded 3 files/) })
    const files = ['.gitignore', 'dist', 'node_modules']
    await expect.poll(() => greeting('greeter'), { timeout: 20_000 }).toEqual(['hello', ...files])

    writeFileSync(path.join(directory, 'dist/main.mjs'), main('howdy'))
    expect(await cli('update', ...upload)).toMatchObject({ code: 0 })
    expect(await greeting('greeter')).toEqual(['howdy', ...files])
    expect(await cli('rollback', 'greeter')).toMatchObject({ code: 0 })
    const [host] = await hostsOf(running(), 'greeter')
    const other = cluster.nodes.find(({ id }) => id !== host).id
    expect(await cli('update', 'greeter', '--where', `node=${other}`)).toMatchObject({ code: 0 })
    expect(await hostsOf(running(), 'greeter', 1, host)).toEqual([other])
    expect(await greeting('greeter')).toEqual(['hello', ...files])
  })

  it('comes from a signed bundle, once its settings are given', async () => {
    const manifest = {
      name: 'bundled',
      server: {
        mcp_config: {
          command: process.execPath,
          args: ['--import=file://${__dirname}/hook.mjs', '${__dirname}/main.mjs', '${user_config.word}'],
        },
      },
      user_config: { word: { required: true } },
    }
    const code = main('WORD').replace('"WORD"', 'process.argv[2]')
    const files = {
      'manifest.json': JSON.stringify(manifest),
      'main.mjs': code,
      'hook.mjs': '',
      'node_modules/raw/server.mjs': library,
    }
    const file = path.join(directoryWith({}), 'bundled.mcpb')
    const zip = zipOf(Object.entries(files).map(([name, text]) => ({ path: name, text })))
    writeFileSync(file, Buffer.concat([zip, Buffer.from('MCPB_SIG_V1 a signature MCPB_SIG_END')]))
    expect((await cli('add', 'bundled', '--file', file)).stderr).toContain('it needs --input word=VALUE')
    expect(await cli('add', 'bundled', '--file', file, '--input', 'word=hi')).toMatchObject({ code: 0 })
    await expect.poll(() => greeting('bundled'), { timeout: 20_000 }).toContain('hi')
  })

  it('comes from a zip file of its folder, without its .env file', async () => {
    const files = { 'main.mjs': main('zipped'), '.env': 'A=1', 'node_modules/raw/server.mjs': library }
    const zip = zipOf(Object.entries(files).map(([name, text]) => ({ path: `greeter/${name}`, text })))
    const file = path.join(directoryWith({ 'greeter.zip': zip }), 'greeter.zip')
    const added = await cli('add', 'zipped', '--upload', file, '--', process.execPath, 'main.mjs')
    expect(added).toMatchObject({ code: 0, stderr: expect.stringContaining('warning: left out ".env"') })
    await expect.poll(() => greeting('zipped'), { timeout: 20_000 }).toEqual(['zipped', 'main.mjs', 'node_modules'])
  })

  it('is refused for a link that leaves its directory, or without a command', async () => {
    const directory = directoryWith({ 'main.mjs': '', 'node_modules/shared': '-> ../../shared' })
    const linked = await cli('add', 'linked', '--upload', directory, '--', 'node', 'main.mjs')
    expect(linked.stderr).toContain('"node_modules/shared" -> "../../shared"; replace it with a copy')
    expect((await cli('add', 'bare', '--upload', directory)).stderr).toContain('--upload needs a command')
    const single = await cli('add', 'single', '--upload', path.join(directory, 'main.mjs'), '--', 'node', 'main.mjs')
    expect(single.stderr).toContain('name the directory that holds it')
  })
})

describe('POST /v1/packages', () => {
  it('answers once a majority has the archive', async () => {
    const { status, body } = await post(tarOf([{ path: 'a.js', text: 'a' }]))
    expect([status, body]).toMatchObject([201, { files: 1, warnings: [] }])
    const holders = cluster.nodes.filter(({ dataDir }) =>
      existsSync(path.join(dataDir, 'blobs/package-uploads', body.digest)),
    )
    expect(holders.length).toBeGreaterThanOrEqual(2)
  })

  it('refuses an archive that escapes, and keeps nothing of it', async () => {
    const { status, body } = await post(tarOf([{ path: 'a.js' }, { path: '../../escaped', text: 'x' }]))
    expect([status, body.error.message]).toEqual([400, expect.stringContaining('"../../escaped" is not a relative')])
    expect(readdirSync(path.join(cluster.node('n3').dataDir, 'uploading'))).toEqual([])
  })
})

describe('an uploaded server with a volume', () => {
  const fixture = path.resolve(import.meta.dirname, '../../fixtures/volume-server.mjs')
  const code = `globalThis.here = new URL('.', import.meta.url).pathname\n${readFileSync(fixture, 'utf8')}`
  const quick = ['--set', 'rollout.healthyMs=0', '--set', 'placement.leaseMs=3000']
  const add = async (name: string, files: Record<string, string>, script: string, ...flags: string[]) => {
    const upload = ['--upload', directoryWith(files), ...quick, ...flags]
    expect(await quorate('server', 'add', name, '--volume', ...upload, '--', 'node', script)).toMatchObject({ code: 0 })
  }
  const update = (name: string, files: Record<string, string>, ...flags: string[]) =>
    quorate('server', 'update', name, '--upload', directoryWith(files), '--yes', ...flags)
  const write = (name: string, file: string) => run(name, `fs.writeFileSync(${file}, 'mine')`, { tool: 'write' })
  const read = (name: string, file: string) =>
    run(name, `return fs.existsSync(${file}) && fs.readFileSync(${file}, 'utf8')`)
  const warningsOf = async (name: string) => (await api(running(), `GET /servers/${name}`)).body.warnings.join('\n')

  it('stores what a server below node_modules writes beside its script, and reports what a dependency writes', async () => {
    const files = { 'node_modules/memory/index.mjs': code, 'node_modules/store/index.js': '' }
    await add('memory', files, 'node_modules/memory/index.mjs', ...(hasSandbox ? ['--sandbox'] : []))
    await write('memory', `here + 'memory.jsonl'`)
    expect(await warningsOf('memory')).not.toContain('writes files')
    await write('memory', `'node_modules/store/db'`)
    const [host] = await hostsOf(running(), 'memory')
    expect(await warningsOf('memory')).toContain('(node_modules/store/db)')
    expect((await quorate('node', 'drain', host, '--dry-run')).stdout).toContain('node_modules/store/db')
    const other = cluster.nodes.find(({ id }) => id !== host)
    const verdict = async () => (await api(other, 'GET /status')).body.verdict
    const problems = [
      { severity: 'warning', message: expect.stringContaining(`Server memory has written files on ${host}`) },
    ]
    await expect.poll(verdict, { timeout: 120_000 }).toMatchObject({ state: 'healthy', problems })
    await cluster.node(host).kill('SIGKILL')
    expect(await read('memory', `here + 'memory.jsonl'`)).toBe('mine')
    await cluster.node(host).restart()
  })

  it('keeps a shipped file that the server has changed, through a failed update and a good one, and says so', async () => {
    await add('team', { 'main.mjs': code, 'notes.json': '1' }, 'main.mjs')
    await write('team', `'notes.json'`)
    const converts = `import fs from 'node:fs'; fs.writeFileSync('notes.json', 'half'); process.exit(1)`
    const failed = await update('team', { 'main.mjs': converts, 'notes.json': '1' })
    expect(failed.stderr).toContain('back at version 1')
    expect([await read('team', `'notes.json'`), await warningsOf('team')]).toEqual(['mine', ''])
    const updated = await update('team', { 'main.mjs': code, 'notes.json': '2' })
    const notice = 'stay in place of those that this version ships (.package/main/notes.json)'
    for (const text of [updated.stderr, await warningsOf('team')]) expect(text.split(notice)).toHaveLength(2)
    expect(await read('team', `'notes.json'`)).toBe('mine')
  })

  it('finds its data after an update, or says beforehand that it will not', async () => {
    await add('notes', { 'main.mjs': code }, 'main.mjs')
    await write('notes', `'notes.db'`)
    expect(
      await quorate('server', 'update', 'notes', '-e', 'CACHE_DIR=${QUORATE_VOLUME}/cache', '--yes'),
    ).toMatchObject({
      code: 0,
    })
    expect(await read('notes', `'notes.db'`)).toBe('mine')
    const many = Object.fromEntries(Array.from({ length: 5100 }, (_, at) => [`assets/${at}`, '']))
    expect(await update('notes', { 'main.mjs': code, ...many })).toMatchObject({ code: 0 })
    expect(await read('notes', `'notes.db'`)).toBe('mine')
    const planned = await update('notes', { 'main.mjs': code, 'node_modules/self': '-> ../main.mjs' }, '--dry-run')
    expect(planned.stderr).toContain('does not use files in its volume (.package/main/notes.db)')
  })

  it.runIf(hasSandbox)("reports a file in a sandbox's working directory below /tmp", async ({ skip }) => {
    const flags = ['--volume', '--set', 'volume.tmp=false', '--sandbox', ...quick]
    expect(await quorate('server', 'add', 'script', ...flags, '--', 'node', fixture)).toMatchObject({ code: 0 })
    const cwd = await run('script', 'return process.cwd()')
    skip(!cwd.startsWith('/tmp/'), 'the nodes do not run below /tmp')
    expect(await warningsOf('script')).not.toContain('writes files')
    await write('script', `'notes.db'`)
    expect(await warningsOf('script')).toContain(`lost whenever it stops (${cwd}/notes.db)`)
  })

  it('stores what a server writes beside code that is larger than its volume', async () => {
    const files = { 'main.mjs': code, 'model.bin': randomBytes(2 ** 20).toString('hex') }
    await add('large', files, 'main.mjs', '--set', 'volume.bytesMax=1MiB')
    await write('large', `'notes.db'`)
    expect(await warningsOf('large')).toBe('')
    const [host] = await hostsOf(running(), 'large')
    await cluster.node(host).kill('SIGKILL')
    expect([await read('large', `'notes.db'`), await read('large', `'model.bin'`)]).toEqual([
      'mine',
      files['model.bin'],
    ])
    await cluster.node(host).restart()
  })

  it.for(['--no-sandbox', '--sandbox'])(
    'keeps ~/.cache on the node, and out of the volume: %s',
    async (flag, { skip }) => {
      skip(flag === '--sandbox' && !hasSandbox, 'this machine has no sandbox')
      const name = `cache${flag}`
      await add(
        name,
        { 'main.mjs': code },
        'main.mjs',
        flag,
        '--set',
        'volume={home: true, bytesMax: 1MiB, exclude: [.cache]}',
      )
      const model = `process.env.HOME + '/.cache/model'`
      await run(name, `fs.writeFileSync(${model}, Buffer.alloc(3e6, 1))`, { tool: 'write' })
      await write(name, `process.env.HOME + '/log'`)
      await quorate('server', 'restart', name)
      expect(await run(name, `return [fs.statSync(${model}).size, fs.realpathSync(${model}).startsWith(dir)]`)).toEqual(
        [3e6, false],
      )
    },
  )

  it.runIf(hasSandbox)('gives the processes of a sandbox different ids', async () => {
    await add('pids', { 'main.mjs': code }, 'main.mjs', '--sandbox')
    const pids = new Set()
    for (let start = 0; start < 3; start++) {
      pids.add(await run('pids', 'return process.pid'))
      await quorate('server', 'restart', 'pids')
    }
    expect(pids.size).toBeGreaterThan(1)
  })
})
