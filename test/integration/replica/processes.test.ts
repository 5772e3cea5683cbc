import { afterEach, beforeEach, expect, it } from 'vitest'
import { inProcessLinks } from '../../../src/mcp/upstream/connection/in-process-link.ts'
import { waitFor } from '../../wait.ts'
import { isAlive, resultOf, startUpstreams, stdioServer, type UnderTest } from '../mcp/upstream/upstreams-under-test.ts'

let t: UnderTest
beforeEach(async () => void (t = await startUpstreams([])))
afterEach(() => t.stop())
const replica = () => t.upstreams.get('echo')
const pid = async (name: string) => resultOf(await t.call(name, 'pid')).structuredContent['pid'] as number

it('queues calls during a restart, and ends the process on removal', async () => {
  const echo = stdioServer('echo')
  t.run(echo)
  await t.ready('echo')
  const first = await pid('echo')
  replica().command({ kind: 'restart' })
  const second = await pid('echo')
  expect([isAlive(first), isAlive(second)]).toEqual([false, true])
  replica().command({ kind: 'remove', reason: null })
  await replica().stopped()
  expect(isAlive(second)).toBe(false)
  expect(await t.call('echo', 'pid')).toMatchObject({ kind: 'not-sent' })
  expect(t.liveTimers()).toBe(0)
})

it('lets a call in flight finish on the server that is being replaced', async () => {
  t.run(stdioServer('s', {}, 'slow'))
  await t.ready('s')
  const inFlight = t.call('s', 'count', { steps: 5, delayMs: 100 })
  t.run(stdioServer('s', {}, 'echo'))
  expect(isAlive(await pid('s'))).toBe(true)
  expect(resultOf(await inFlight).content).toMatchObject([{ text: 'counted to 5' }])
})

it('keeps the masked stderr of a server that crashes', async () => {
  const server = stdioServer('crash')
  const args = ['-e', 'console.error("rejected", process.env.K)']
  t.run({ ...server, link: { kind: 'stdio', command: 'node', args, env: { K: 'long-value' }, cwd: null } })
  const line = await waitFor('stderr', () => t.upstreams.stderr(server.name)[0])
  expect(line.text).toBe('rejected [redacted]')
})

it('serves a server over an in-process link', async () => {
  const links = inProcessLinks((client) => ({
    receive(text) {
      const { id, method, params } = JSON.parse(text)
      const hello = { protocolVersion: '2025-06-18', capabilities: {}, serverInfo: { name: 'own', version: '1' } }
      const result = method === 'initialize' ? hello : { structuredContent: params?.arguments }
      if (id !== undefined) client.send(JSON.stringify({ jsonrpc: '2.0', id, result }))
    },
    close() {},
  }))
  t.run({ ...stdioServer('own'), link: { kind: 'in-process' } }, { links })
  await t.ready('own')
  expect(resultOf(await t.call('own', 'any', { a: 1 })).structuredContent).toEqual({ a: 1 })
})

const broken = (server) => ({
  ...server,
  link: { ...server.link, args: ['-e', 'console.error("bad flag"); process.exit(2)'] },
})

it('serves from the old process until a canary is accepted, and keeps it if the canary fails', async () => {
  const echo = stdioServer('echo')
  t.run(echo)
  await t.ready('echo')
  const first = await pid('echo')
  t.run(broken(echo), { gate: { healthyMs: 0, rollout: 1 } })
  const { reason, instance } = await waitFor('the failure', () => replica().state.lastFailure ?? undefined)
  expect(reason).toBe('server echo exited with code 2: bad flag')
  expect(instance.traffic.stderr.after(0)).toMatchObject([{ text: 'bad flag' }])
  t.run(echo, { rolledAt: 2, gate: { healthyMs: 1000, rollout: 2 } })
  expect(await pid('echo')).toBe(first)
  await waitFor('the trial to pass', () => replica().state.trial === null)
  expect(await pid('echo')).not.toBe(first)
  await waitFor('the old process to end', () => !isAlive(first))
})

it('fails a canary that exits soon after its start', async () => {
  t.run(stdioServer('echo'), { epoch: 1, gate: { healthyMs: 60_000, rollout: 1 } })
  await t.ready('echo')
  process.kill(await pid('echo'), 'SIGKILL')
  expect(await waitFor('the failure', () => replica().state.trial.failure ?? undefined)).toContain('SIGKILL')
})

it('passes the calls that waited for a failed stop-first canary to the restored definition', async () => {
  const echo = stdioServer('echo')
  t.run(echo, { epoch: 1 })
  await t.ready('echo')
  t.run(broken(echo), { epoch: 1, gate: { healthyMs: 0, rollout: 1 } })
  expect(isAlive(await pid('echo'))).toBe(true)
  expect(replica().state.trial.failure).toBe('server echo exited with code 2: bad flag')
  expect(t.statuses.slice(1).map(({ status }) => status)).not.toContain('failed')
})
