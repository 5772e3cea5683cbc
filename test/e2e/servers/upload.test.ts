import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { describe, expect, it } from 'vitest'
import { directoryWith, tarOf, zipOf } from '../../features/servers/packages/archives.ts'
import { api, call, hostsOf } from '../server-api.ts'
import { cli, cluster, n1, n3 } from './rollout-cluster.ts'

const library = readFileSync(path.resolve(import.meta.dirname, '../../fixtures/raw-server.mjs'), 'utf8')

/** A server whose tool returns the greeting, and the files in its working directory. */
const main = (greeting: string): string => `
  import { readdirSync } from 'node:fs'
  import { serve, text } from 'raw/server.mjs'
  const run = () => text(JSON.stringify([${JSON.stringify(greeting)}, ...readdirSync('.').sort()]))
  serve({ name: 'greeter', tools: { greet: { run } } })`

async function greeting(server: string): Promise<unknown> {
  const { body } = await call(n1, `${server}__greet`)
  return JSON.parse((body.result ?? body).content?.[0].text ?? JSON.stringify(body))
}

const post = async (body: Buffer) => {
  const response = await fetch(`${n3.url}/v1/packages`, { method: 'POST', body })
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
    expect([refused.code === 0, (await api(n1, 'GET /servers/greeter')).status]).toEqual([false, 404])

    const added = await cli('add', ...upload, '--include', 'dist', ...command)
    expect(added).toMatchObject({ code: 0, stderr: expect.stringMatching(/left out by .*"\.env"\nuploaded 3 files/) })
    const files = ['.gitignore', 'dist', 'node_modules']
    await expect.poll(() => greeting('greeter'), { timeout: 20_000 }).toEqual(['hello', ...files])

    writeFileSync(path.join(directory, 'dist/main.mjs'), main('howdy'))
    expect(await cli('update', ...upload)).toMatchObject({ code: 0 })
    expect(await greeting('greeter')).toEqual(['howdy', ...files])
    expect(await cli('rollback', 'greeter')).toMatchObject({ code: 0 })
    const [host] = await hostsOf(n1, 'greeter')
    const other = cluster.nodes.find(({ id }) => id !== host).id
    expect(await cli('update', 'greeter', '--where', `node=${other}`)).toMatchObject({ code: 0 })
    expect(await hostsOf(n1, 'greeter', 1, host)).toEqual([other])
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
    expect(readdirSync(path.join(n3.dataDir, 'uploading'))).toEqual([])
  })
})
