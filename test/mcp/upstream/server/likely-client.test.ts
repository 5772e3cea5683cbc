import { expect, it } from 'vitest'
import { LikelyClient } from '../../../../src/mcp/upstream/server/likely-client.ts'

/** Calls of one tool that are in flight on a connection without streams. */
function inFlight(...ids) {
  const likely = new LikelyClient({}, { knowsCapabilities: true })
  const party = { origin: { session: 's' }, method: 'tools/call', params: '{"name":"greet"}' }
  const calls = ids.map((id) => ({ id, party, pause: () => undefined, resume: () => undefined }))
  return (method = 'elicitation/create') => {
    const { call, blocked } = likely.ask(method, calls)
    for (const each of blocked) each.pause()
    const answer = () => {
      for (const each of blocked) each.resume()
      return call.id
    }
    return { id: call.id, answer }
  }
}

it('passes over a call that has been answered and is still working', () => {
  const ask = inFlight('a', 'b', 'c')
  expect([ask().answer(), ask().answer(), ask().answer()]).toEqual(['a', 'b', 'c'])
})

it('gives second questions to the calls in the order of their answers', () => {
  const ask = inFlight('a', 'b', 'c')
  const [a, b, c] = [ask(), ask(), ask()]
  for (const question of [c, a, b]) question.answer()
  expect([ask().id, ask().id, ask().id]).toEqual(['c', 'a', 'b'])
})

it('does not count a request for roots as the question of a call', () => {
  const ask = inFlight('a', 'b')
  ask('roots/list').answer()
  expect([ask().id, ask().id]).toEqual(['a', 'b'])
})
