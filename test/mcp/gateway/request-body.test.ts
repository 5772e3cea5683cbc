import { EventEmitter } from 'node:events'
import { setImmediate as turn } from 'node:timers/promises'
import { expect, it } from 'vitest'
import { defaultLimits } from '../../../src/mcp/gateway/shared/limits.ts'
import { BodyReader } from '../../../src/mcp/gateway/shared/request-body.ts'

it.each([
  [300_000, 'bytes'],
  [100, 'too-slow'],
])('reads a body that grows by %i bytes in each timeout as %s', async (bytes, kind) => {
  const timers = []
  const clock = { after: (_, fire) => (timers.push(fire), { cancel: () => undefined }) }
  const req = Object.assign(new EventEmitter(), { headers: {} })
  const body = new BodyReader(clock, defaultLimits).read(req, 'user')
  while (timers.length === 0) await turn()
  for (const _ of [1, 2, 3]) {
    req.emit('data', Buffer.alloc(bytes))
    timers.shift()?.()
  }
  req.emit('end')
  expect((await body).kind).toBe(kind)
})
