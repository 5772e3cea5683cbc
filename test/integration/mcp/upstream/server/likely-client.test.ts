import { expect, it } from 'vitest'
import { LikelyClient } from '../../../../../src/mcp/upstream/server/likely-client.ts'

/** Calls in flight on a connection without streams, each as "ID [TOOL [SESSION]]". */
function inFlight(...given) {
  const likely = new LikelyClient({}, { knowsCapabilities: true })
  const calls = given.map((each) => {
    const [id, name = 'greet', session = 's'] = each.split(' ')
    const party = { origin: { session }, method: 'tools/call', params: JSON.stringify({ name }) }
    return { id, party, pause: () => undefined, resume: () => undefined }
  })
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

it.each([
  ['spreads questions before one call exceeds the rounds that a client allows', 'z slow', 'zzzzzzzzaabb'],
  ['keeps a long series of questions from the calls of another session', 'z slow other', 'zzzzzzzzzzzz'],
])('%s', (_, newest, expected) => {
  const ask = inFlight('a', 'b', newest)
  const methods = ['elicitation/create', 'sampling/createMessage']
  expect(Array.from({ length: 12 }, (__, index) => ask(methods[index % 2]).answer()).join('')).toBe(expected)
})
