/** A volume has one path on every node and for every owner, and keeps /tmp. The nodes' data lies below /tmp too. */
import { spawnSync } from 'node:child_process'
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { expect, it } from 'vitest'
import { keyOf, send, sendUntil } from '../e2e/security/principals.ts'
import { cluster, running } from '../e2e/servers/package-bed.ts'
import { killNodeOf, run, succeeds, useTeamCluster, volumeOf } from '../e2e/servers/user-volume-bed.ts'
import { directoryWith } from './helpers.ts'

useTeamCluster('sandboxed', { registry: { allowPaths: [tmpdir()] } })

const source = readFileSync(new URL('../fixtures/volume-server.mjs', import.meta.url), 'utf8')
const head = `import { existsSync } from 'node:fs'
if (existsSync('/tmp/notes.lock')) throw new Error('another instance holds /tmp/notes.lock')
globalThis.here = new URL('.', import.meta.url).pathname\n`
const upload = directoryWith({ 'main.mjs': head + source })
const update = (...args: string[]) => succeeds('server', 'update', 'notes', '--yes', ...args)
const restart = () => succeeds('server', 'restart', 'notes')
const readAll = (who: string, ...files: string[]) =>
  run(who, `return ${JSON.stringify(files)}.map((file) => fs.readFileSync(file, 'utf8'))`, 'read')

async function storedInTmp(who: string) {
  const headers = { authorization: `Bearer ${keyOf('admin')}` }
  const response = await fetch(`${running().url}/v1/servers/notes/volume?user=${who}`, { headers })
  const { stdout } = spawnSync('tar', ['-t'], { input: Buffer.from(await response.arrayBuffer()), encoding: 'utf8' })
  expect(stdout).toContain('.package/')
  return stdout.split('\n').filter((name) => name.startsWith('.sandbox-tmp'))
}

it(
  'a volume keeps its path and its /tmp through kills, updates and what a server leaves behind',
  { timeout: 600_000 },
  async () => {
    await expectOnePath()
    await expectNodePathLeadsToVolume()
    await expectNoScratchStored()
    await expectHomeAndTmpKept()
    await expectStartDespiteLeftovers()
    await expectNoLinkFollowed()
    await expectAdviceOnTmp()
  },
)

/** Shows the volume at /volume wherever a server can learn its path. */
async function expectOnePath() {
  await succeeds('server', 'add', 'notes', '--upload', upload, '--set', 'rollout.healthyMs=0', '--', 'node', 'main.mjs')
  await run('ada', `fs.writeFileSync(dir + '/first', '1')`)
  await update('-e', 'DATA=${QUORATE_VOLUME}/data')
  const paths = `const os = await import('node:os')
    return [dir, process.env.HOME, process.env.DATA, os.userInfo().homedir, fs.realpathSync(dir), process.cwd(), here, os.tmpdir()]`
  const [home, code] = ['/volume', '/volume/.package/main']
  expect(await run('ada', paths)).toEqual([home, home, `${home}/data`, home, home, code, `${code}/`, '/dev/shm'])
}

/** Leads the node's own path to the volume. */
async function expectNodePathLeadsToVolume() {
  const { node, owner } = await volumeOf('ada')
  expect(await run('ada', `return fs.realpathSync('${cluster.node(node).dataDir}/user-volumes/notes@${owner}')`)).toBe(
    '/volume',
  )
}

/** Stores neither an empty /tmp, nor mount points, scratch files or Java's counters. */
async function expectNoScratchStored() {
  await run('ada', `fs.mkdirSync('/tmp/hsperfdata_root'); fs.writeFileSync(process.env.TMPDIR + '/scratch', '')`)
  expect(await storedInTmp('ada')).toEqual([])
}

/** Keeps the home and /tmp through a kill, an update and a transfer, apart from other users. */
async function expectHomeAndTmpKept() {
  const files = ['/volume/note', '/tmp/budget.xlsx']
  await run('ada', `for (const file of ${JSON.stringify(files)}) fs.writeFileSync(file, 'kept')`)
  expect(await storedInTmp('ada')).toEqual(['.sandbox-tmp/', '.sandbox-tmp/budget.xlsx'])
  const killed = await killNodeOf('ada')
  expect(await readAll('ada', ...files)).toEqual(['kept', 'kept'])
  await killed.restart()
  await update('-e', 'NEW=1', '--set', 'volume.exclude=["**/*.xlsx"]')
  await run('ada', '')
  expect(await run('admin', `return fs.existsSync('/tmp/budget.xlsx')`, 'read')).toBe(false)
  await succeeds('person', 'transfer', 'key:ada', 'key:bob', '--yes')
  expect(await readAll('bob', ...files)).toEqual(['kept', 'kept'])
}

/** Starts although an earlier process has left a socket, or a link in place of /tmp. */
async function expectStartDespiteLeftovers() {
  const listen = `const server = (await import('node:net')).createServer()
    await new Promise((resolve, reject) => server.on('error', reject).listen('/tmp/notes.sock', resolve))`
  await run('bob', listen)
  await restart()
  await run('bob', listen)
  const outside = directoryWith({})
  await run(
    'ada',
    `fs.renameSync(dir + '/.sandbox-tmp', dir + '/moved'); fs.symlinkSync('${outside}', dir + '/.sandbox-tmp')`,
  )
  await restart()
  await run('ada', `fs.writeFileSync('/tmp/own', '')`)
  expect(readdirSync(outside)).toEqual([])
}

/** Follows no link that the server has left where a mount point is needed. */
async function expectNoLinkFollowed() {
  const [shown, outside] = [directoryWith({ 'deep/file': 'of the node' }), directoryWith({})]
  await run(
    'ada',
    `fs.mkdirSync('${path.dirname(shown)}', { recursive: true }); fs.symlinkSync('/oldroot${outside}', '${shown}')`,
  )
  await update('--read', `${shown}/deep`)
  expect(await readAll('ada', `${shown}/deep/file`)).toEqual(['of the node'])
  expect(existsSync(`${outside}/deep`)).toBe(false)
}

/** Advises volume.tmp when a stale lock fails the start, and when /tmp fills the volume. */
async function expectAdviceOnTmp() {
  await run('ada', `fs.writeFileSync('/tmp/notes.lock', '')`)
  await update('--set', 'volume.bytesMax=1MiB')
  const full = await send(running(), 'bob', 'POST /tools/notes__write/call', {
    arguments: { code: `fs.writeFileSync('/tmp/scratch', Buffer.alloc(2e6, 1))` },
  })
  expect(full.text).toContain('quorate server update notes --set volume.tmp=false')
  await restart()
  const isAdvice = ({ error }) => error?.message.includes('quorate server update notes --set volume.tmp=false')
  await sendUntil(running(), 'ada', 'POST /tools/notes__read/call', isAdvice, { arguments: { code: '' } })
  await update('--set', 'volume.tmp=false')
  expect(await run('ada', `return [process.env.TMPDIR, fs.existsSync('/tmp/own')]`)).toEqual(['/tmp', false])
  expect(await run('bob', `return fs.readFileSync(dir + '/.sandbox-tmp/budget.xlsx', 'utf8')`)).toBe('kept')
}
