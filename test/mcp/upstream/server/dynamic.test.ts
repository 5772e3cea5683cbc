import { afterEach, beforeEach, expect, it } from 'vitest'
import { inProcessLinks } from '../../../../src/mcp/upstream/connection/in-process-link.ts'
import { waitFor } from '../../../wait.ts'
import { isAlive, resultOf, startUpstreams, stdioServer, type UnderTest } from '../upstreams-under-test.ts'

let t: UnderTest
beforeEach(async () => void (t = await startUpstreams([])))
afterEach(() => t.stop())
const pid = async (name: string) => resultOf(await t.call(name, 'pid')).structuredContent['pid'] as number

it('queues calls during a restart, and ends the process on removal', async () => {
  const echo = stdioServer('echo')
  t.upstreams.set(echo)
  await t.ready('echo')
  const first = await pid('echo')
  t.upstreams.restart(echo.name)
  const second = await pid('echo')
  expect([isAlive(first), isAlive(second)]).toEqual([false, true])
  await t.upstreams.remove(echo.name)
  expect(isAlive(second)).toBe(false)
  expect(await t.call('echo', 'pid')).toMatchObject({ kind: 'not-sent' })
  expect(t.liveTimers()).toBe(0)
})

it('lets a call in flight finish on the server that is being replaced', async () => {
  t.upstreams.set(stdioServer('s', {}, 'slow'))
  await t.ready('s')
  const inFlight = t.call('s', 'count', { steps: 5, delayMs: 100 })
  t.upstreams.set(stdioServer('s', {}, 'echo'), { graceMs: 30_000 })
  expect(isAlive(await pid('s'))).toBe(true)
  expect(resultOf(await inFlight).content).toMatchObject([{ text: 'counted to 5' }])
})

it('keeps the masked stderr of a server that crashes', async () => {
  const server = stdioServer('crash')
  const args = ['-e', 'console.error("rejected", process.env.K)']
  t.upstreams.set({ ...server, link: { kind: 'stdio', command: 'node', args, env: { K: 'long-value' }, cwd: null } })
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
  t.upstreams.set({ ...stdioServer('own'), link: { kind: 'in-process' } }, { links })
  await t.ready('own')
  expect(resultOf(await t.call('own', 'any', { a: 1 })).structuredContent).toEqual({ a: 1 })
})

const broken = (server) => ({
  ...server,
  link: { ...server.link, args: ['-e', 'console.error("bad flag"); process.exit(2)'] },
})

it('serves from the old process until a trial is accepted, and keeps it if the trial fails', async () => {
  const echo = stdioServer('echo')
  t.upstreams.set(echo)
  await t.ready('echo')
  const first = await pid('echo')
  const bad = t.upstreams.trial(broken(echo), {})
  expect(await bad.verify(0)).toContain('server echo')
  await waitFor('its stderr', () => bad.stderr().includes('bad flag'))
  bad.discard()
  const good = t.upstreams.trial(echo, {})
  expect(await good.verify(50)).toBeNull()
  expect(await pid('echo')).toBe(first)
  await good.accept({ drainMs: 0, graceMs: 0 })
  expect(await pid('echo')).not.toBe(first)
  await waitFor('the old process to end', () => !isAlive(first))
})

it('fails a trial that exits soon after its start', async () => {
  const echo = stdioServer('echo')
  const trial = t.upstreams.trial(echo, { stopsFirst: true })
  await t.ready('echo')
  const verdict = trial.verify(60_000)
  process.kill(await pid('echo'), 'SIGKILL')
  expect(await verdict).toContain('SIGKILL')
})

it('passes the calls that waited for a failed stop-first trial to the restored definition', async () => {
  const echo = stdioServer('echo')
  t.upstreams.set(echo)
  await t.ready('echo')
  const trial = t.upstreams.trial(broken(echo), { stopsFirst: true })
  const queued = pid('echo')
  expect(await trial.verify(0)).not.toBeNull()
  t.upstreams.set(echo, { stopsFirst: true })
  expect(isAlive(await queued)).toBe(true)
})
