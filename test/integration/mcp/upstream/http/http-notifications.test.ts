import { setImmediate as settle } from 'node:timers/promises'
import { expect, it } from 'vitest'
import { HttpNotifications } from '../../../../../src/mcp/upstream/http/http-notifications.ts'
import { silentLog } from '../../../../../src/std/log/log.ts'

/** Sends three notifications. The test ends each post and each pause. */
async function sendThree() {
  const posts = new Map<string, (end: null) => void>()
  const pauses: (() => void)[] = []
  const notifications = new HttpNotifications({
    limits: { notificationsInFlightMax: 64, notificationOrderMs: 1000 },
    log: silentLog,
    post: (text) => new Promise((resolve) => posts.set(text, resolve)),
    pause: () => new Promise((resolve) => pauses.push(resolve)),
  })
  const sent = Promise.all(['a', 'b', 'c'].map((text) => notifications.notify(text)))
  const posted = () => settle().then(() => [...posts.keys()].join(''))
  expect(await posted()).toBe('a')
  return { notifications, posts, pauses, posted, sent }
}

it('posts a notification once the one before it is accepted', async () => {
  const { posts, posted } = await sendThree()
  posts.get('a')(null)
  expect(await posted()).toBe('ab')
  posts.get('b')(null)
  expect(await posted()).toBe('abc')
})

it('holds no notification for long behind one that hangs, and no response at all', async () => {
  const { notifications, pauses, posted } = await sendThree()
  notifications.answer('R')
  expect(await posted()).toBe('aR')
  for (const end of pauses) end()
  expect(await posted()).toBe('aRbc')
})

it('posts nothing after it is closed', async () => {
  const { notifications, posts, posted, sent } = await sendThree()
  notifications.close()
  posts.get('a')(null)
  await sent
  expect(await posted()).toBe('a')
})
