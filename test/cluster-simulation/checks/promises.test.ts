/** The combination test is only as good as its checks. */
import { expect, it } from 'vitest'
import { leaks, lostWrites, wrongEffects } from './promises.ts'

it.each([
  [undefined, 1, true],
  [undefined, 0, false],
  [undefined, 2, false],
  ['denied', 0, true],
  ['denied', 1, false],
  ['outcome-unknown', 1, true],
  ['outcome-unknown', 2, false],
])('judges a write with the error %s that happened %i times', (code, count, isRight) => {
  const found = wrongEffects([{ tool: 'put', word: 'w', error: code && { code } }], Array(count).fill('w'))
  expect(found).toHaveLength(isRight ? 0 : 1)
})

it.each([
  ['client', 'nobody', 1],
  ['client', 'self', 0],
  ['client', 'sibling', 1],
  ['principal', 'sibling', 0],
  ['durable', 'self', 1],
  ['shared', 'nobody', 0],
])('judges a lost write in %s state, of which %s was told', (state, told, count) => {
  const clients = {
    self: { state, person: 'ann' },
    sibling: { state, person: 'ann' },
    nobody: { state, person: 'bob' },
  }
  const calls = [
    { client: clients.self, tool: 'put', word: 'w', began: 1, ended: 2 },
    { client: clients[told], tool: 'get', error: { message: "lost this session's state" }, began: 3, ended: 4 },
    { client: clients.self, tool: 'get', text: 'ok', began: 5, ended: 6 },
  ]
  expect(lostWrites(calls)).toHaveLength(count)
})

it.each([
  ['one', 0],
  ['other', 1],
])('judges a lost write of the client "one", if the client "%s" of its principal was told', (name, count) => {
  const [self, sibling] = ['one', name].map((each) => ({ state: 'principal', person: 'ann', name: each }))
  const calls = [
    { client: self, tool: 'put', word: 'w', began: 1, ended: 2 },
    { client: sibling, tool: 'get', isNotice: true, text: 'ok', began: 3, ended: 4 },
    { client: self, tool: 'get', text: 'ok', began: 5, ended: 6 },
  ]
  expect(lostWrites(calls)).toHaveLength(count)
})

it("finds another person's mark, also that of an earlier holder of the name", () => {
  const sights = ['~bob3~1', '~bob2~1', '~ann1~1'].map((text) => ({ mark: '~bob3~', text }))
  expect(leaks(sights)).toHaveLength(2)
})
