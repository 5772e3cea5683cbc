import { expect, it } from 'vitest'
import {
  endpointTrail,
  everyServerOf,
  loopIn,
  relayedTrail,
  trailOf,
  withTrail,
} from '../../../src/mcp/protocol/cluster-trail.ts'
import { sha256Hex } from '../../../src/std/hash.ts'

const sent = (trail) => trailOf(withTrail('{}', trail))
/** What a node of 0.7.0 answers. It refuses a trail that has the first of these marks. */
const oldTrail = (cluster, behind = []) => sent([sha256Hex(`quorate/clusters ${cluster}`).slice(0, 16), ...behind])

it('refuses only the servers behind an endpoint, also through a cluster of 0.7.0', () => {
  const trail = oldTrail('b', endpointTrail('a', ['one'], []))
  expect(loopIn(trail, 'a', 'one')).toContain('through another one')
  expect([loopIn(trail, 'a', 'two'), loopIn(trail, 'c', 'one')]).toEqual([null, null])
})

it('refuses a new member of a group by a trail from before it was added', () => {
  const trail = endpointTrail('a', [everyServerOf('desk')], [])
  expect(loopIn(trail, 'a', 'new', ['desk'])).not.toBeNull()
  expect(loopIn(trail, 'a', 'new', ['other'])).toBeNull()
})

it('keeps the mark by which a node of 0.7.0 finds a loop', () => {
  expect(endpointTrail('a', ['one'], [])[0]).toBe(oldTrail('a')[0])
})

const many = Array.from({ length: 2000 }, (_, index) => `s${index}`)

it.each([
  ['a node of 0.7.0 answers', (behind) => oldTrail('a', behind)],
  ['the trail is full', (behind) => endpointTrail('b', many, endpointTrail('a', [...many, 'self'], behind))],
])('finds a loop at the second listing if %s', (_, answer) => {
  const first = sent(answer([]))
  expect(loopIn(first, 'a', 'self')).toBeNull()
  expect(loopIn(sent(answer(sent(relayedTrail(first, 'a', 'self')))), 'a', 'self')).not.toBeNull()
})
