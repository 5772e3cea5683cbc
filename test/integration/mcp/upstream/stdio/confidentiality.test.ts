import { describe, expect, it, onTestFinished } from 'vitest'
import { LogAttribution } from '../../../../../src/mcp/upstream/connection/log-attribution.ts'
import { maskFailure } from '../../../../../src/mcp/upstream/connection/mask-message.ts'
import { makeMask } from '../../../../../src/mcp/upstream/mask.ts'
import { OperatingError } from '../../../../../src/model/operating-error.ts'
import { waitFor } from '../../../../wait.ts'
import { addSession, messageOf, resultOf, startUpstreams, stdioServer } from '../upstreams-under-test.ts'

const password = 'pa"ss\\wörd/1234'

async function start() {
  const env = { PASSWORD: password, ROOT: '/srv/shared', LOG_LEVEL: 'critical' }
  const test = await startUpstreams([stdioServer('s', env, 'indiscreet')], { stderrLineBytesMax: 64 })
  onTestFinished(() => test.stop())
  await test.ready('s')
  return test
}

describe("a server's secret", () => {
  it('is masked on stderr when it is encoded, wrapped or cut', async () => {
    const test = await start()
    const base64 = Buffer.from(password).toString('base64')
    const padding = '.'.repeat(58)
    const lines = [
      JSON.stringify({ a: password }),
      `(${base64.slice(0, 5)}`,
      `${base64.slice(5)})`,
      `${padding}$SECRET`,
    ]
    await test.call('s', 'say', { stderr: `${lines.join('\n')}\n` })
    await waitFor('the lines', () => test.upstreams.stderr('s').length === 4)
    const masked = ['{"a":"[redacted]"}', '([redacted]', '[redacted])', `${padding}[redacted]`]
    expect(test.upstreams.stderr('s').map(({ text }) => text)).toEqual(masked)
    const logged = test.log.lines.filter(({ event }) => event === 'upstream-stderr')
    expect(logged.map(({ fields }) => fields.text)).toEqual(masked)
  })

  it('is masked in errors, failed results and log messages, but not in successful results', async () => {
    const test = await start()
    const text = `$SECRET or ${encodeURIComponent(password)} in /srv/shared`
    const masked = '[redacted] or [redacted] in /srv/shared'
    const received = []
    const error = messageOf(await test.call('s', 'say', { error: text, log: text }, { received }))
    expect(JSON.parse(error)).toEqual({ code: -32_000, message: masked, data: { n: 1 } })
    expect(received.map(({ params }) => params)).toEqual([{ level: 'critical', data: masked }])
    expect(resultOf(await test.call('s', 'say', { failure: text })).content[0].text).toBe(masked)
    expect(resultOf(await test.call('s', 'say', { text: '$SECRET' })).content[0].text).toBe(password)
  })

  it.each(['$SECRET, '.repeat(1001), '$SECRET'.repeat(20_000)])(
    'withholds an error that repeats it too often (%#)',
    async (error) => {
      const test = await start()
      expect(messageOf(await test.call('s', 'say', { error }))).toContain('withheld')
    },
  )

  it('is masked in an HTTP refusal, whether it is a header, part of the URL or an OAuth token', () => {
    const headers = { Authorization: `Basic ${btoa('user:basic-password')}` }
    let tokens = ['first-token']
    const link = { kind: 'http', url: 'https://a.test/mcp?api_key=in-the-query', headers }
    const mask = makeMask(link, {}, { tokens: () => tokens })
    expect(mask('first-token')).toBe('[redacted]')
    tokens = ['second-token']
    const said = JSON.stringify({ code: 1, message: 'basic-password, in-the-query, second-token' })
    const error = new OperatingError('server-failed', 'refused', { retry: 'elsewhere', said })
    expect(maskFailure({ kind: 'rejected', error, status: 401 }, mask.inMessages())).toMatchObject({
      status: 401,
      error: { retry: 'elsewhere', said: '{"code":1,"message":"[redacted], [redacted], [redacted]"}' },
    })
  })

  it.each(['postgres://app:inner-pass@db/main', 'Host=db;Password=inner-pass;Port=1', '{"token": "inner-pass"}'])(
    'is masked on its own when it is configured inside %s',
    (value) =>
      expect(makeMask({ kind: 'stdio', args: [], env: { DB: value } })('bad inner-pass')).toBe('bad [redacted]'),
  )
})

describe('a log message of a shared process', () => {
  it.each(['timed out', 'was cancelled'])("reaches no other session after a session's call %s", async (ending) => {
    const test = await start()
    const [alice, bob] = ['alice', 'bob'].map((name) => addSession(test, name))
    const abort = new AbortController()
    const options = { session: alice, signal: abort.signal, timeoutMs: ending === 'timed out' ? 200 : 30_000 }
    const abandoned = test.call('s', 'say', { hang: true, log: 'about alice' }, options)
    await test.call('s', 'say', {}, { session: alice })
    if (ending === 'was cancelled') abort.abort()
    await abandoned
    const [toAlice, toBob] = [[], []]
    await test.call('s', 'say', {}, { session: bob, received: toBob })
    await test.call('s', 'say', {}, { session: alice, received: toAlice })
    expect(toBob).toEqual([])
    expect(toAlice.map(({ params }) => params.data)).toEqual(['about alice'])
  })

  it('is attributed again after ten minutes without authentication', () => {
    let now = 0
    const attribution = new LogAttribution({ monotonic: () => now })
    const allowed = () => ['a', 'b', null].map((session) => attribution.allows(session))
    attribution.started(undefined)
    attribution.lingers('a')
    now = 1000
    attribution.lingers('b')
    expect(allowed()).toEqual([false, false, false])
    now = 600_000
    expect(allowed()).toEqual([false, true, false])
    now = 601_000
    expect(allowed()).toEqual([true, true, true])
  })

  it('reaches any session of the only principal, and nobody once the process has served two', () => {
    const attribution = new LogAttribution({ monotonic: () => 0 })
    attribution.started('key:one')
    attribution.lingers('a')
    expect(attribution.allows('b')).toBe(true)
    attribution.started('key:two')
    expect(['a', 'b'].map((session) => attribution.allows(session))).toEqual([false, false])
  })
})
