/** A server that saves on SIGTERM finishes that save, whatever has started it. */
import { readFileSync } from 'node:fs'
import { beforeAll, expect, it } from 'vitest'
import { run, succeeds, useTeamCluster } from '../e2e/servers/user-volume-bed.ts'
import { directoryWith } from './helpers.ts'

useTeamCluster('sandboxed', { nodes: 1 })

const quick = ['--set', 'rollout.healthyMs=0']
const upload = directoryWith({
  'main.mjs': readFileSync(new URL('../fixtures/volume-server.mjs', import.meta.url), 'utf8'),
  'package.json': JSON.stringify({ scripts: { start: 'node main.mjs' } }),
})

beforeAll(() => succeeds('server', 'add', 'notes', '--upload', upload, ...quick, '--', 'node', 'main.mjs', 'first'))

const stubbornHelper = `spawn('sh', ['-c', 'trap "" TERM; sleep 600'], { stdio: 'inherit' })`

it.each([
  ['npm', ['npm', 'start', '--silent'], ''],
  ['a shell with a pipeline', ['sh', '-c', 'node main.mjs | cat'], ''],
  ['the node, beside a helper that ignores SIGTERM', ['node', 'main.mjs'], stubbornHelper],
])('stores the save of a server that is started by %s', async (text, command, more) => {
  await succeeds('server', 'update', 'notes', '--yes', '--', ...command)
  const saveSlowly = `const { spawn } = await import('node:child_process')
    fs.writeFileSync(dir + '/note', 'old')
    process.stdin.removeAllListeners('end')
    setInterval(() => {}, 1000)
    process.once('SIGTERM', () => {
      const file = fs.openSync(dir + '/note', 'w')
      setTimeout(() => (fs.writeSync(file, '${text}'), process.exit()), 300)
    })
    ${more}`
  await run('ada', saveSlowly)
  await succeeds('server', 'restart', 'notes')
  expect(await run('ada', `return fs.readFileSync(dir + '/note', 'utf8')`)).toBe(text)
})
