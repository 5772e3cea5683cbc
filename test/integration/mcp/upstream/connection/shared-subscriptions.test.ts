import { expect, it } from 'vitest'
import { SharedSubscriptions } from '../../../../../src/mcp/upstream/connection/shared-subscriptions.ts'
import type { SessionId } from '../../../../../src/model/ids.ts'

const [a, b] = ['a' as SessionId, 'b' as SessionId]
const subscriptions = new SharedSubscriptions(10)
subscriptions.add(a, 'x://folder')
subscriptions.add(b, 'x://folder/')
subscriptions.add(b, 'x://folder/file')

it('an update reaches the subscribers of the resource and of its parents', () => {
  const received = (uri: string): string[] =>
    subscriptions.subscribersOf(uri).map(({ session, uri: of }) => `${session} ${of}`)
  expect(received('x://folder/file#1')).toEqual(['b x://folder/file', 'a x://folder', 'b x://folder/'])
  expect(received('x://folder')).toEqual(['a x://folder'])
  expect(received('x://folders/file')).toEqual([])
})

it('subscribers are found quickly for pathological URIs', () => {
  for (let length = 16_000; length < 16_100; length += 1)
    expect(subscriptions.subscribersOf(`x://${'/'.repeat(length)}`)).toEqual([])
  expect(subscriptions.subscribersOf(`x://${'a'.repeat(16 * 1024 * 1024)}`)).toEqual([])
})
