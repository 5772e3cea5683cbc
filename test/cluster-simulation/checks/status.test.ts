import { expect, it } from 'vitest'
import { mayFailAllCalls } from './status.ts'
import { broken, Story } from './story.ts'

/** Each letter is a call that takes 15 s: `f` fails, and `s` succeeds. */
it.each([
  ['fffff', true],
  ['sfffff', true],
  ['fffffs', true],
  ['ffff', false],
  ['fffsfff', false],
  ['fffffsff', false],
])('finds a cause for the warning of failing calls in %s: %s', (calls, hasCause) => {
  const story = new Story()
  const process = story.start()
  for (const letter of calls) story.call({ ms: 15_000, ...(letter === 'f' ? { error: broken } : { process }) })
  expect(mayFailAllCalls(story.history, 'a', story.now)).toBe(hasCause)
})
