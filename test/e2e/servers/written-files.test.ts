/** What an operator sees of the files that an uploaded server with a volume writes, on real nodes. */
import { randomBytes } from 'node:crypto'
import { expect, it } from 'vitest'
import { api, hostsOf } from '../server-api.ts'
import { cluster, hasSandbox, quorate, run, running, usePackageCluster } from './package-bed.ts'
import { add, code, fixture, quick, read, update, warningsOf, write } from './upload-bed.ts'

usePackageCluster(() => ({ config: { registry: { allowCommands: true } } }))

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
  expect(await quorate('server', 'update', 'notes', '-e', 'CACHE_DIR=${QUORATE_VOLUME}/cache', '--yes')).toMatchObject({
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
  expect([await read('large', `'notes.db'`), await read('large', `'model.bin'`)]).toEqual(['mine', files['model.bin']])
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
    expect(await run(name, `return [fs.statSync(${model}).size, fs.realpathSync(${model}).startsWith(dir)]`)).toEqual([
      3e6,
      false,
    ])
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
