import { createHash } from 'node:crypto'
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:net'
import path from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { devTerminals, listedNodes } from '../dev-terminals.ts'
import { DevUser } from '../dev-user.ts'

it('exits with 1 if a voter finds its port busy or has lost its data, and its advice replaces the voter', async () => {
  const user = await DevUser.start()
  const { open, listen } = user.terminals
  user.dev.child.kill('SIGINT')
  await user.dev.ended
  const other = createServer((socket) => socket.destroy())
  onTestFinished(() => void other.close())
  await once(other.listen(Number(listen.QUORATE_LISTEN_RAFT.split(':')[1]) + 10, '127.0.0.1'), 'listening')
  const blocked = open('quorate dev --config base.json', listen)
  await blocked.prints(/all nodes have stopped|Ctrl-C/)
  expect(blocked.output()).toMatch(/error: node n2 exited with code 1.*\nerror: .*in use/)
  expect(await blocked.ended).toBe(1)
  await once(other.close(), 'close')

  const failed = open('rm -r data/n3/* && quorate dev --config base.json', listen)
  await failed.prints(/all nodes have stopped|Ctrl-C/)
  expect(failed.output()).toMatch(/error: node n3 exited with code 1.*\nerror: .*node replace n3/)
  expect(failed.output()).not.toContain('has not joined')
  expect(await failed.ended).toBe(1)
  const [, folder, advice] = await failed.prints(/is lost, delete (\S+), start again, and run: (.*)/)
  await open(`rm -r ${folder} && quorate dev --config base.json`, listen).prints(/Ctrl-C/)
  await expect.poll(() => user.cli('node', 'list'), { interval: 2000, timeout: 120_000 }).toMatch(/^n3\t.*dead/m)
  await open(advice).prints(/node n3 is ready/)
})

it('says how to go on after an interrupted join, also once its token is no longer valid, and after a join without a majority', async () => {
  const user = await DevUser.start('quorate dev --nodes 1')
  const { open, listen, install, dir } = user.terminals
  // Holds the new node before it has used its token.
  install(
    'hold.cjs',
    `if (process.argv.includes('start')) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0)`,
  )
  const join = open('quorate dev --join', { NODE_OPTIONS: `--require "${path.join(dir, 'bin/hold.cjs')}"` })
  await join.prints(/--token-file/)
  join.child.kill('SIGINT')
  await join.ended
  expect(join.output()).toMatch(/the join of n2 was interrupted.* start --config/)
  await user.cli('token', 'revoke', JSON.parse(await user.cli('token', 'list', '--json')).tokens[0].id)
  user.dev.child.kill('SIGINT')
  await user.dev.ended
  const dev = open('quorate dev --config base.json', listen)
  const [, advice] = await dev.prints(/node n2 has not joined; to try again: (.*)/)
  await open(advice).prints(/node n2 is ready/)

  dev.child.kill('SIGINT')
  await dev.ended
  await expect(user.terminals.run('quorate dev --join')).rejects.toThrow('not running: n1; restart the cluster')
})

it('prints a join command that works beside the local cluster, and advice that works without a file', async () => {
  const user = await DevUser.start('quorate dev --nodes 1')
  const { open, run } = user.terminals
  const advice = await run('quorate token create --out t')
  expect(advice).toContain('dev --join')
  const [, command] = /^ {2}(.* start --join .*)/m.exec(advice)
  const peer = open(command)
  await expect
    .poll(() => user.cli('status'), { interval: 500, timeout: 90_000 })
    .toContain('with QUORATE_MCP_BUILTIN_TOOLS set')
  peer.child.kill('SIGINT')
  await peer.ended
  const [, status] = await open(command, { QUORATE_MCP_BUILTIN_TOOLS: 'read' }).prints(/next: (.*)/)
  await expect
    .poll(async () => (await run(status)).match(/\talive\t|differs/g), { interval: 1000 })
    .toEqual(['\talive\t', '\talive\t'])
})

it('joins two nodes at once with the key and the variables of the cluster, also from another directory', async () => {
  const { open, run, listen, dir } = await devTerminals(3)
  await expect(run('quorate dev --join')).rejects.toThrow('no local cluster is running in data')
  writeFileSync(path.join(dir, 'base.json'), '{"log": {"level": "info"}}')
  const env = { QUORATE_CLUSTER_NAME: 'other' }
  await open('quorate dev --nodes 1 --auth --config base.json', { ...listen, ...env }).prints(/Ctrl-C/)
  await expect(run('quorate dev --join')).rejects.toThrow('not set here: QUORATE_CLUSTER_NAME')
  const joins = [open('quorate dev --join', env), open('cd bin && quorate dev --join --data-dir ../data', env)]
  const ids = await Promise.all(joins.map(async (each) => (await each.prints(/node (n\d) is ready/))[1]))
  expect(new Set(ids)).toEqual(new Set(['n2', 'n3']))
  const key = { QUORATE_API_KEY: readFileSync(path.join(dir, 'data/dev-admin.key'), 'utf8') }
  expect(await run('quorate config reload --all', key)).not.toContain('restart')
  await run(`quorate node leave ${ids[0]}`, key)
  expect(await joins[0].ended).toBe(0)
})

it('starts with a drained node although it has no key to ask the cluster', async () => {
  const { open, run, listen, dir } = await devTerminals(3)
  const key = 'a-key-that-only-the-user-knows-0123456789'
  const apiKeys = [{ name: 'admin', sha256: createHash('sha256').update(key).digest('hex'), roles: ['admin'] }]
  writeFileSync(path.join(dir, 'base.json'), JSON.stringify({ auth: { apiKeys } }))
  const first = open('quorate dev --config base.json', listen)
  await first.prints(/Ctrl-C/)
  await run('quorate node drain n3', { QUORATE_API_KEY: key })
  first.child.kill('SIGINT')
  await first.ended
  const second = open('quorate dev --config base.json', listen)
  await second.prints(/Ctrl-C/)
  expect(second.output()).toMatch(/warning: node n3 is not ready: .*node drain n3 --cancel/)
  expect(listedNodes(second.output()).map(({ id }) => id)).toEqual(['n1', 'n2'])
})
