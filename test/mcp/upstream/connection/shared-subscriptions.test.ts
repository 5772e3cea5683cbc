import { expect, it } from 'vitest'
import { SharedSubscriptions } from '../../../../src/mcp/upstream/connection/shared-subscriptions.ts'
import type { SessionId } from '../../../../src/model/ids.ts'

const [a, b] = ['a' as SessionId, 'b' as SessionId]
const subscriptions = new SharedSubscriptions(10)
subscriptions.add(a, 'x://folder')
subscriptions.add(b, 'x://folder/')
subscriptions.add(b, 'x://folder/file')

it('a resource that has changed is heard of by whoever is subscribed to it, or to what it is a part of', () => {
  const heard = (uri: string): string[] =>
    subscriptions.subscribersOf(uri).map(({ session, uri: of }) => `${session} ${of}`)
  expect(heard('x://folder/file#1')).toEqual(['b x://folder/file', 'a x://folder', 'b x://folder/'])
  expect(heard('x://folder')).toEqual(['a x://folder'])
  expect(heard('x://folders/file')).toEqual([])
})

it('who is to hear of it is found at once, whatever a server takes for a URI', () => {
  for (let length = 16_000; length < 16_100; length += 1)
    expect(subscriptions.subscribersOf(`x://${'/'.repeat(length)}`)).toEqual([])
  expect(subscriptions.subscribersOf(`x://${'a'.repeat(16 * 1024 * 1024)}`)).toEqual([])
})
