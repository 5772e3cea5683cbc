import { expect, it, onTestFinished, vi } from 'vitest'
import { askHook } from '../../../../src/features/security/access/hook.ts'
import { defineServer } from '../../../../src/index.ts'
import { realClock } from '../../../../src/std/clock.ts'
import { recordedLog } from '../../../integration/mcp/upstream/upstreams-under-test.ts'
import { Authenticator } from '../../../../src/features/security/access/authenticator.ts'
import { OperatingError } from '../../../../src/model/operating-error.ts'

function brokenHook({ headers }) {
  throw new TypeError(`cannot look up ${headers.authorization.split(' ')[1]} with ${headers.cookie?.split('=')[1]}`)
}

it('refuses when the hook throws, and logs the stack without the credentials', async () => {
  const log = recordedLog()
  const request = { headers: { authorization: 'Bearer k3y', cookie: 'session=cookie-value' } }
  await expect(askHook(brokenHook, request, realClock, log)).rejects.toMatchObject({ code: 'unauthenticated' })
  const stack = expect.stringMatching(/^TypeError: cannot look up \[redacted\] with \[redacted\]\n +at brokenHook/)
  expect(log.lines).toEqual([{ event: 'authenticate-failed', fields: { stack, count: 1 } }])
})

it('logs the stack on a standalone server too', async () => {
  const write = vi.spyOn(process.stderr, 'write').mockReturnValue(true)
  onTestFinished(() => write.mockRestore())
  const server = defineServer({ name: 'broken', authenticate: brokenHook })
  await server.start({ transportType: 'httpStream', httpStream: { port: 0 } })
  onTestFinished(() => server.stop())
  expect((await fetch(server.url, { headers: { authorization: 'Bearer k3y' } })).status).toBe(401)
  expect(write.mock.calls.join('')).toMatch(/authenticate-failed.*TypeError: cannot look up \[redacted\].*brokenHook/)
})

it('is asked without a leader, but its refusal does not condemn a key that may be new', async () => {
  const authenticator = new Authenticator({
    policies: {
      current: { isEnabled: true, jwt: null, principalOfKey() {}, barredIdOf() {}, admit: (each) => each },
      state: { barrier: () => Promise.reject(new OperatingError('no-leader', 'no leader is known')) },
      onChanged() {},
    },
    hook: ({ headers }) => headers.cookie && { id: 'ada' },
    clock: realClock,
  })
  const identify = (cookie) => authenticator.identify({ headers: { authorization: 'Bearer qk1.unknown', cookie } })
  expect((await identify('session=1')).principal.id).toContain('ada')
  await expect(identify(undefined)).rejects.toMatchObject({ code: 'no-leader' })
})
