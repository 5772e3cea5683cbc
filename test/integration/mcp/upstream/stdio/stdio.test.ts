import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import type { UpstreamLimits } from '../../../../../src/mcp/upstream/limits.ts'
import type { ConfiguredServer } from '../../../../../src/model/server/configured-server.ts'
import { waitFor } from '../../../../wait.ts'
import {
  addSession,
  messageOf,
  resultOf,
  startUpstreams,
  stdioServer,
  type Received,
  type UnderTest,
} from '../upstreams-under-test.ts'

let running: UnderTest[] = []
let folder: string

beforeEach(() => {
  folder = mkdtempSync(path.join(tmpdir(), 'quorate-stdio-'))
})

function linesOf(file: string): string[] {
  return readFileSync(file, 'utf8').trim().split('\n')
}

async function start(servers: ConfiguredServer[], limits?: Partial<UpstreamLimits>): Promise<UnderTest> {
  const started = await startUpstreams(servers, limits)
  running.push(started)
  return started
}

afterEach(async () => {
  await Promise.all(running.map((one) => one.stop()))
  running = []
  rmSync(folder, { recursive: true, force: true })
})

/** JSON nested too deeply for a recursive function. */
const deeplyNested = '['.repeat(20_000) + ']'.repeat(20_000)

/** Waits for the first `failed` status whose reason contains `text`. */
const failure = (test: UnderTest, text: string) =>
  waitFor(text, () => test.statuses.find(({ status, reason }) => status === 'failed' && reason.includes(text)))

describe('a stdio server', () => {
  it('becomes ready with all pages of its listings, unmodified', async () => {
    const test = await start([stdioServer('echo', { ECHO_PAGE_SIZE: '3' })])
    const { offer, reason } = await test.ready('echo')
    expect(reason).toBe('')
    const tools = JSON.parse(offer?.tools ?? '') as { name: string }[]
    expect(tools.map((tool) => tool.name)).toEqual([
      'echo',
      'big',
      'line',
      'environment',
      'pid',
      'wrong',
      'refuse',
      'grow',
    ])
    expect(offer?.tools).toContain('"x-unusual":{"kept":true}')
    expect(JSON.parse(offer?.resources ?? '')).toHaveLength(1)
    expect(JSON.parse(offer?.resourceTemplates ?? '')).toHaveLength(1)
    expect(JSON.parse(offer?.prompts ?? '')).toHaveLength(1)
    expect(JSON.parse(offer?.initialize ?? '')).toMatchObject({ instructions: 'Say something.' })
    expect(test.statuses.map((status) => status.status)).toEqual(['starting', 'ready'])
  })

  it("receives the client's params byte for byte, except for the progress token", async () => {
    const test = await start([stdioServer('echo')])
    await test.ready('echo')
    const params =
      '{ "name":"line",\n "arguments":{"big":123456789012345678901,"e":"\\u00e9"}, "_meta":{"x":1.0,"progressToken":"t" } }'
    const line = resultOf(await test.call('echo', '', {}, { params })).content[0]?.text ?? ''
    const sent = line.slice(line.indexOf('"params":') + '"params":'.length, -1)
    const id = String((JSON.parse(line) as { id: number }).id)
    expect(sent).toBe(params.replaceAll('\n', ' ').replace('"t"', id))
  })

  it('has its results and errors returned byte for byte', async () => {
    const test = await start([stdioServer('echo')])
    await test.ready('echo')
    expect(await test.call('echo', 'big')).toEqual({
      kind: 'result',
      result: '{"content":[],"big":12345678901234567890123,"x-unusual":[1.0,1e2,"\\u00e9"],"z":0,"a":1}',
    })
    expect(await test.call('echo', 'refuse')).toEqual({
      kind: 'error',
      error: '{"code":12345,"message":"no","data":{"big":98765432109876543210}}',
    })
    expect(await test.call('echo', 'wrong')).toMatchObject({ kind: 'result' })
  })

  it('serves resources/read and prompts/get', async () => {
    const test = await start([stdioServer('echo')])
    await test.ready('echo')
    const read = await test.call('echo', '', {}, { method: 'resources/read', params: '{"uri":"echo://greeting"}' })
    expect(read).toMatchObject({ kind: 'result', result: expect.stringContaining('hello') as string })
    const got = await test.call(
      'echo',
      '',
      {},
      { method: 'prompts/get', params: '{"name":"greet","arguments":{"name":"x"}}' },
    )
    expect(got).toMatchObject({ kind: 'result', result: expect.stringContaining('hello x') as string })
  })

  it('publishes a changed list and coalesces a burst of changes', async () => {
    const test = await start([stdioServer('echo')], { relistDelayMs: 20 })
    await test.ready('echo')
    await Promise.all(['one', 'two', 'three'].map((name) => test.call('echo', 'grow', { name })))
    await waitFor('the new tools', () => test.statuses.at(-1)?.offer?.tools.includes('"three"'))
    expect(test.statuses.filter((status) => status.status === 'ready').length).toBeLessThan(4)
    expect(resultOf(await test.call('echo', 'three')).content[0]?.text).toBe('grown')
  })

  it('inherits only allowlisted and configured environment variables', async () => {
    process.env['QUORATE_SECRET'] = 'never to be seen by a child process'
    try {
      const test = await start([stdioServer('echo', { GIVEN: 'yes' })])
      await test.ready('echo')
      const { names } = resultOf(await test.call('echo', 'environment')).structuredContent as { names: string[] }
      expect(names).toContain('GIVEN')
      expect(names).toContain('PATH')
      // macOS adds the last one to every process.
      const allowed =
        /^(PATH|HOME|USER|LOGNAME|SHELL|TERM|LANG|LC_.*|TMPDIR|TZ|GIVEN|.*_(PROXY|proxy)|.*_CA(_BUNDLE|_CERTS)?|SSL_CERT_.*|__CF_USER_TEXT_ENCODING)$/
      expect(names.filter((name) => !allowed.test(name))).toEqual([])
    } finally {
      delete process.env['QUORATE_SECRET']
    }
  })

  it('delivers progress in order to two callers that use the same token', async () => {
    const test = await start([stdioServer('slow')])
    await test.ready('slow')
    const one: Received[] = []
    const two: Received[] = []
    const outcomes = await Promise.all([
      test.call('slow', 'count', { steps: 5, delayMs: 10 }, { meta: { progressToken: 7 }, received: one }),
      test.call('slow', 'count', { steps: 3, delayMs: 15 }, { meta: { progressToken: 7 }, received: two }),
    ])
    expect(outcomes.map((outcome) => resultOf(outcome).content[0]?.text)).toEqual(['counted to 5', 'counted to 3'])
    const seen = (list: Received[]) =>
      list.map(({ method, params }) => {
        const { progressToken, progress, total } = params ?? {}
        return [method, progressToken, progress, total]
      })
    expect(seen(one)).toEqual([1, 2, 3, 4, 5].map((step) => ['notifications/progress', 7, step, 5]))
    expect(seen(two)).toEqual([1, 2, 3].map((step) => ['notifications/progress', 7, step, 3]))
  })

  it('restores the original text of a progress token', async () => {
    const test = await start([stdioServer('slow')])
    await test.ready('slow')
    const notifications: Received[] = []
    const params = '{"name":"count","arguments":{"steps":1,"delayMs":1},"_meta":{"progressToken":"\\u0037"}}'
    await test.call('slow', '', {}, { params, received: notifications })
    expect(notifications[0]?.text).toContain('"progressToken":"\\u0037"')
  })

  it('receives a cancellation that affects no other call or server', async () => {
    const records = ['a', 'b'].map((name) => path.join(folder, name))
    const [a = '', b = ''] = records
    const test = await start([
      stdioServer('one', { SLOW_RECORD: a }, 'slow'),
      stdioServer('two', { SLOW_RECORD: b }, 'slow'),
    ])
    await Promise.all([test.ready('one'), test.ready('two')])
    const controller = new AbortController()
    const notifications: Received[] = []
    const input = (label: string) => ({ steps: 20, delayMs: 10, label })
    const cancelled = test.call('one', 'count', input('x'), {
      signal: controller.signal,
      meta: { progressToken: 1 },
      received: notifications,
    })
    const surviving = test.call('one', 'count', input('y'))
    const elsewhere = test.call('two', 'count', input('x'))
    await waitFor('progress', () => notifications.length > 2)
    controller.abort()
    expect(await cancelled).toEqual({ kind: 'cancelled' })
    const received = notifications.length
    expect(await surviving).toMatchObject({ kind: 'result' })
    expect(await elsewhere).toMatchObject({ kind: 'result' })
    expect(notifications.length).toBe(received)
    expect(readFileSync(a, 'utf8').trim().split('\n').sort()).toEqual([
      'cancelled x',
      'finished y',
      'started x',
      'started y',
    ])
    expect(readFileSync(b, 'utf8')).toBe('started x\nfinished x\n')
  })

  it('receives a cancellation even when its stdin queue is full', async () => {
    const record = path.join(folder, 'record')
    const test = await start([stdioServer('slow', { SLOW_RECORD: record })], { stdinQueueBytesMax: 1000 })
    await test.ready('slow')
    const controller = new AbortController()
    const input = { steps: 100_000, delayMs: 10, label: 'x' }
    const cancelled = test.call('slow', 'count', input, { signal: controller.signal })
    await waitFor('the start', () => existsSync(record))
    const child = Number(readdirSync(path.join(test.dataDir, 'children'))[0]?.replace('.json', ''))
    process.kill(child, 'SIGSTOP')
    const filler = { steps: 1, delayMs: 1, label: 'y'.repeat(500_000) }
    const fillers = [1, 2].map(() => test.call('slow', 'count', filler))
    expect(await test.call('slow', 'count', filler)).toMatchObject({ kind: 'rejected', error: { code: 'overloaded' } })
    controller.abort()
    expect(await cancelled).toEqual({ kind: 'cancelled' })
    process.kill(child, 'SIGCONT')
    for (const outcome of await Promise.all(fillers)) expect(outcome.kind).toBe('result')
    await waitFor('the cancel', () => readFileSync(record, 'utf8').includes('cancelled x'))
  })

  it('receives the requests of one event loop tick in a single write', async () => {
    const test = await start([stdioServer('chunks')])
    await test.ready('chunks')
    await Promise.all(Array.from({ length: 20 }, () => test.call('chunks', 'quiet')))
    const { structuredContent } = resultOf(await test.call('chunks', 'lines'))
    expect(structuredContent).toMatchObject({ chunks: expect.arrayContaining([20]) })
  })

  it('has a timed-out call cancelled, with an unknown outcome', async () => {
    const record = path.join(folder, 'record')
    const test = await start([stdioServer('slow', { SLOW_RECORD: record })])
    await test.ready('slow')
    const outcome = await test.call('slow', 'count', { steps: 1000, delayMs: 10, label: 't' }, { timeoutMs: 100 })
    expect(outcome).toMatchObject({ kind: 'unknown', error: { code: 'outcome-unknown' } })
    expect(messageOf(outcome)).toBe('server slow did not answer tools/call count within 100 ms')
    await waitFor('the cancel', () => readFileSync(record, 'utf8').includes('cancelled t'))
  })

  it('does not receive a call that is already cancelled', async () => {
    const test = await start([stdioServer('echo')])
    await test.ready('echo')
    expect(await test.call('echo', 'echo', {}, { signal: AbortSignal.abort() })).toEqual({ kind: 'cancelled' })
  })

  it('receives -32601 for every server request except ping', async () => {
    const test = await start([stdioServer('asking')])
    await test.ready('asking')
    const refusal = { code: -32601, message: 'Method not found' }
    expect(resultOf(await test.call('asking', 'ask')).structuredContent).toEqual({
      answers: {
        ping: {},
        'sampling/createMessage': refusal,
        'elicitation/create': refusal,
        'roots/list': refusal,
      },
    })
  })

  it('has a log message delivered to the only in-flight call, and unmatched progress dropped', async () => {
    const test = await start([stdioServer('asking')])
    await test.ready('asking')
    const notifications: Received[] = []
    await test.call('asking', 'log', {}, { meta: { progressToken: 1 }, received: notifications })
    expect(notifications.map(({ method }) => method)).toEqual(['notifications/message'])
  })

  it('has progress dropped after the result', async () => {
    const test = await start([stdioServer('asking')])
    await test.ready('asking')
    const notifications: Received[] = []
    const outcome = await test.call('asking', 'late', {}, { meta: { progressToken: 1 }, received: notifications })
    expect(resultOf(outcome).content[0]?.text).toBe('done')
    await test.call('asking', 'log')
    expect(notifications).toEqual([])
  })

  it('may print non-protocol output, which is logged with a rate limit', async () => {
    const test = await start([stdioServer('chatty')], { logLinesPerSecond: 20 })
    await test.ready('chatty')
    expect(resultOf(await test.call('chatty', 'babble', { lines: 5000 })).content[0]?.text).toBe('babbled')
    expect(resultOf(await test.call('chatty', 'ok')).content[0]?.text).toBe('ok')
    const complaints = test.log.lines.filter((line) => line.event === 'upstream-rubbish')
    expect(complaints.length).toBeGreaterThan(4)
    expect(complaints.length).toBeLessThan(100)
  })

  it.each([
    ['an elicitation', `"method":"notifications/elicitation/complete","params":{"elicitationId":{"toString":1}}`],
    ['a cancellation', `"method":"notifications/cancelled","params":{"requestId":${deeplyNested}}`],
    ['a server request', `"id":${deeplyNested},"method":"elicitation/create","params":{"message":"Who?"}`],
  ])('keeps working after sending %s with an id that cannot be converted to a string', async (_what, members) => {
    const test = await start([stdioServer('chatty')])
    await test.ready('chatty')
    const line = `{"jsonrpc":"2.0",${members}}`
    const session = addSession(test, 'a', { capabilities: { elicitation: {} } })
    for (const options of [{}, { session }])
      expect(resultOf(await test.call('chatty', 'say', { line }, options)).content[0]?.text).toBe('said')
  })

  it('has its stderr logged by line, truncated, rate-limited and redacted', async () => {
    const test = await start([stdioServer('chatty', { CHATTY_SECRET: 'correct-horse-battery' })], {
      logLinesPerSecond: 10,
    })
    await test.ready('chatty')
    await test.call('chatty', 'leak')
    const texts = () =>
      test.log.lines.filter((line) => line.event === 'upstream-stderr').map((line) => String(line.fields['text']))
    await waitFor('the line', () => texts().includes('connecting with [redacted]'))
    await test.call('chatty', 'shout', { lines: 200, bytes: 20_000 })
    await waitFor('a cut line', () => texts().some((text) => text.startsWith('xxx')))
    expect(texts().length).toBeLessThan(60)
    expect(Math.max(...texts().map((text) => text.length))).toBe(8192)
    const rubbish = test.log.lines.filter((line) => line.event === 'upstream-rubbish')
    expect(rubbish.at(-1)?.fields['text']).toBe('debug: [redacted]')
    expect(JSON.stringify(test.log.lines)).not.toContain('correct-horse')
  })

  it('is restarted when a line exceeds the limit, and the call outcome is unknown', async () => {
    const test = await start([stdioServer('huge')], { messageBytesMax: 100_000, skippedBytesMax: 100_000 })
    await test.ready('huge')
    expect(resultOf(await test.call('huge', 'huge', { bytes: 99_000 })).content[0]?.text).toHaveLength(99_000)
    const outcome = await test.call('huge', 'huge', { bytes: 300_000 })
    expect(outcome).toMatchObject({ kind: 'unknown', error: { code: 'outcome-unknown' } })
    expect(messageOf(outcome)).toBe('server huge wrote a line of more than 100000 bytes during tools/call huge')
    await waitFor('the restart', () => test.statuses.filter((status) => status.status === 'ready').length === 2)
    expect(resultOf(await test.call('huge', 'ok')).content[0]?.text).toBe('ok')
  })

  it('is restarted when it exits during calls, whose outcomes are immediately unknown', async () => {
    const test = await start([stdioServer('failing')])
    await test.ready('failing')
    const silent = test.call('failing', 'silent')
    const outcome = await test.call('failing', 'die')
    expect(outcome).toMatchObject({ kind: 'unknown', error: { code: 'outcome-unknown', retry: 'outcome-unknown' } })
    expect(messageOf(outcome)).toBe('server failing exited with code 7 during tools/call die')
    expect((await silent).kind).toBe('unknown')
    expect(test.statuses.at(-1)).toMatchObject({ status: 'failed', offer: { tools: expect.any(String) as string } })
    await waitFor('the restart', () => test.statuses.filter((status) => status.status === 'ready').length === 2)
    expect(resultOf(await test.call('failing', 'ok')).content[0]?.text).toBe('ok')
  })

  it('causes an unknown outcome by responding with neither result nor error', async () => {
    const test = await start([stdioServer('failing')])
    await test.ready('failing')
    expect(await test.call('failing', 'bad')).toMatchObject({ kind: 'unknown' })
    expect((await test.call('failing', 'ok')).kind).toBe('result')
  })

  it('has its restarts paused at the restart limit, with a reason', async () => {
    const starts = path.join(folder, 'starts')
    const test = await start([stdioServer('failing', { FAIL_AT_START: '1', FAIL_STARTS: starts })], { restartsMax: 3 })
    const failed = await failure(test, 'paused')
    expect(failed.reason).toBe(
      'server failing exited with code 3: can not go on; restarts are paused after 3 restarts within 10 minutes and resume automatically',
    )
    expect(linesOf(starts)).toHaveLength(4)
    const outcome = await test.call('failing', 'ok')
    expect(outcome).toMatchObject({ kind: 'not-sent', error: { code: 'server-unavailable', retry: 'elsewhere' } })
    expect(messageOf(outcome)).toContain('exited with code 3')
  })

  it('is restarted after the pause', async () => {
    const starts = path.join(folder, 'starts')
    const limits = { restartsMax: 1, restartsWindowMs: 2000 }
    const test = await start([stdioServer('failing', { FAIL_AT_START: '1', FAIL_STARTS: starts })], limits)
    await failure(test, 'paused')
    const [before, sinceMs] = [linesOf(starts).length, performance.now()]
    await waitFor('two more starts', () => linesOf(starts).length >= before + 2)
    expect(performance.now() - sinceMs).toBeGreaterThan(limits.restartsWindowMs)
  })

  it('has its restart count reset after a healthy period', async () => {
    const test = await start([stdioServer('failing')], { restartsMax: 1, healthyAfterMs: 0 })
    for (let death = 1; death <= 4; death += 1) {
      await waitFor('ready', () => test.statuses.filter((status) => status.status === 'ready').length === death)
      await test.call('failing', 'die')
    }
    await waitFor('ready again', () => test.statuses.filter((status) => status.status === 'ready').length === 5)
    expect(test.statuses.filter((status) => status.reason.includes('paused'))).toEqual([])
  })

  it('fails on a missing command or an unsupported revision without affecting other servers', async () => {
    const missing = stdioServer('missing')
    const test = await start([
      { ...missing, link: { kind: 'stdio', command: '/no/such/command', args: [], env: {}, cwd: null } },
      {
        ...missing,
        name: 'nul' as typeof missing.name,
        link: { kind: 'stdio', command: 'node', args: ['a\0b'], env: {}, cwd: null },
      },
      stdioServer('odd', { FAIL_VERSION: '1999-01-01' }, 'failing'),
      stdioServer('echo'),
    ])
    await test.ready('echo')
    expect((await failure(test, 'ENOENT')).reason).toMatch(/^server missing cannot be started: command ".+" not found/)
    expect((await failure(test, 'ERR_')).reason).toBe('server nul cannot be started (ERR_INVALID_ARG_VALUE)')
    expect((await failure(test, 'MCP')).reason).toBe('server odd uses MCP revision 1999-01-01, which is not supported')
  })

  it('fails with a reason when its initialize result is too large', async () => {
    const test = await start([stdioServer('huge', { HUGE_INSTRUCTION_BYTES: '2100000' })])
    expect((await failure(test, 'bytes')).reason).toBe(
      'server huge sent capabilities or a list of more than 2000000 bytes',
    )
  })

  it('is restarted when it closes its stdin', async () => {
    const test = await start([stdioServer('failing')], { drainMs: 50 })
    await test.ready('failing')
    const disconnected = test.call('failing', 'deaf')
    // The pipe breaks on the first write after it is closed.
    await waitFor('the pipe to break', async () => {
      await Promise.race([test.call('failing', 'silent', {}, { timeoutMs: 50 }), disconnected])
      return test.statuses.some((status) => status.reason === 'server failing closed its stdin')
    })
    expect((await disconnected).kind).toBe('unknown')
    await waitFor('the restart', () => test.statuses.filter((status) => status.status === 'ready').length === 2)
  })

  it('gets a bounded queue when it stops reading: queued calls are not-sent and the excess is rejected', async () => {
    const test = await start([stdioServer('failing')], { stdinQueueBytesMax: 1_000_000, exitGraceMs: 0 })
    await test.ready('failing')
    const stalled = test.call('failing', 'stall')
    const big = { text: 'x'.repeat(400_000) }
    const calls = Array.from({ length: 8 }, () => test.call('failing', 'ok', big, { timeoutMs: 500 }))
    const kinds = (await Promise.all(calls)).map((outcome) => outcome.kind)
    expect(kinds.filter((kind) => kind === 'rejected').length).toBeGreaterThan(0)
    expect(kinds.filter((kind) => kind === 'not-sent').length).toBe(2)
    const waiting = test.call('failing', 'ok', big)
    await test.upstreams.stop()
    expect((await stalled).kind).toBe('unknown')
    expect((await waiting).kind).toBe('not-sent')
  })

  it('is restarted when it does not read the responses to its requests', async () => {
    const test = await start([stdioServer('failing')], { stdinQueueBytesMax: 50_000, answersWaitingBytesMax: 50_000 })
    await test.ready('failing')
    const outcome = await test.call('failing', 'nag')
    expect(outcome.kind).toBe('unknown')
    expect(messageOf(outcome)).toContain('server failing does not read the responses to its requests')
    await waitFor('the next process', async () => (await test.call('failing', 'ok')).kind === 'result')
  })

  it('limits concurrent calls', async () => {
    const test = await start([stdioServer('failing')], { callsInFlightMax: 2 })
    await test.ready('failing')
    const controller = new AbortController()
    const calls = [1, 2].map(() => test.call('failing', 'silent', {}, { signal: controller.signal }))
    expect(await test.call('failing', 'ok')).toMatchObject({ kind: 'rejected', error: { code: 'overloaded' } })
    controller.abort()
    await Promise.all(calls)
    expect((await test.call('failing', 'ok')).kind).toBe('result')
  })

  it('yields not-here when it is not configured', async () => {
    const test = await start([])
    expect(await test.call('nobody', 'x')).toMatchObject({ kind: 'not-sent', error: { code: 'not-here' } })
  })
})
