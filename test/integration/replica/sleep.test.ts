import { writeFileSync } from 'node:fs'
import path from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { afterEach, beforeEach, expect, it } from 'vitest'
import { isSleeping } from '../../../src/model/server/replica.ts'
import { waitFor } from '../../wait.ts'
import {
  addSession,
  isAlive,
  resultOf,
  startUpstreams,
  stdioServer,
  testNode,
  type UnderTest,
} from '../mcp/upstream/upstreams-under-test.ts'

const idleMs = 50
let t: UnderTest
beforeEach(async () => void (t = await startUpstreams([])))
afterEach(() => t.stop())

const pid = async (options = {}) => resultOf(await t.call('s', 'pid', {}, options)).structuredContent['pid'] as number
const isAsleep = () => isSleeping(t.upstreams.status('s'))
const asleep = () => waitFor('sleep', () => isAsleep() && t.connections.programs.records.running.size === 0)
const wakings = () => t.log.lines.filter(({ event }) => event === 'upstream-waking').length

async function start(server = stdioServer('s', {}, 'echo')) {
  t.run(server)
  await t.ready('s')
  t.run(server, { idleMs })
}

it('stops an unused server, and starts it once for concurrent calls, again and again', async () => {
  await start()
  for (let round = 1; round <= 3; round += 1) {
    await asleep()
    expect(new Set(await Promise.all([pid(), pid(), pid()])).size).toBe(1)
    expect(wakings()).toBe(round)
  }
  expect(t.statuses.slice(1).map(({ status }) => status)).not.toContain('failed')
})

it('answers lists and pings without waking, and filters them', async () => {
  const server = stdioServer('s', {}, 'echo')
  await start({ ...server, deny: { ...server.deny, tools: ['big'] } })
  await asleep()
  const session = addSession(t, 'a')
  const names = resultOf(await t.call('s', '', {}, { method: 'tools/list', params: '{}', session })).tools.map(
    ({ name }) => name,
  )
  expect([names.includes('pid'), names.includes('big')]).toEqual([true, false])
  for (const method of ['ping', 'resources/list', 'prompts/list', 'logging/setLevel', 'quorate/refreshList'])
    expect(await t.call('s', '', {}, { method, params: '{}', session })).toMatchObject({ kind: 'result' })
  await t.call('s', 'big')
  expect(wakings()).toBe(0)
})

it('lets a call run for longer than idleMs', async () => {
  await start(stdioServer('s', {}, 'slow'))
  expect(resultOf(await t.call('s', 'count', { steps: 4, delayMs: 200 })).content).toMatchObject([
    { text: 'counted to 4' },
  ])
  await asleep()
})

it('stays awake for a session whose own process holds state, until the session ends', async () => {
  await start({ ...stdioServer('s', {}, 'echo'), isolation: 'session' })
  const session = addSession(t, 'a')
  const own = await pid({ session })
  await pause(10 * idleMs)
  expect([isAsleep(), isAlive(own)]).toEqual([false, true])
  t.upstreams.sessionsEnded([session])
  await asleep()
})

it('also stops the process that a session has only for server-initiated requests', async () => {
  await start()
  const session = addSession(t, 'a', { capabilities: { sampling: {} } })
  const own = await pid({ session })
  await asleep()
  expect(await pid({ session })).not.toBe(own)
})

it('wakes for subscriptions that move to this node, and stays awake for them', async () => {
  await start()
  await asleep()
  const session = addSession(t, 'a', {
    subscriptions: [{ server: 's', uri: 'echo://a' }],
    pins: new Map([['s', testNode]]),
  })
  t.upstreams.pinned({ session, server: 's', node: testNode })
  await waitFor('the server to wake', () => !isAsleep())
  await pause(10 * idleMs)
  expect(isAsleep()).toBe(false)
  t.upstreams.sessionsEnded([session])
  await asleep()
})

it('stays awake for a task', async () => {
  await start()
  await t.call('s', '', {}, { params: '{"name":"pid","task":{}}' })
  await pause(10 * idleMs)
  expect(isAsleep()).toBe(false)
})

it('reports a failed waking as a failed start, and does not send the call', async () => {
  const server = stdioServer('s', {}, 'echo')
  const marker = path.join(t.dataDir, 'broken')
  const args = ['-c', `[ -e '${marker}' ] && exit 3; exec "$0" "$1"`, server.link.command, ...server.link.args]
  await start({ ...server, link: { ...server.link, command: 'sh', args } })
  await asleep()
  writeFileSync(marker, '')
  expect(await t.call('s', 'pid')).toMatchObject({ kind: 'not-sent', error: { code: 'server-unavailable' } })
  expect([t.upstreams.status('s').status, isAsleep()]).toEqual(['failed', false])
})

it('wakes for good when idleMs is removed', async () => {
  await start()
  await asleep()
  t.run(t.upstreams.definition('s'))
  await waitFor('the server to wake', () => !isAsleep())
  await pause(10 * idleMs)
  expect(isAsleep()).toBe(false)
})
