import { expect, it } from 'vitest'
import { Lab } from './lab.ts'

const isolating = (id) => (message) => message.from === id || message.to === id

/** n1 leads. It and the given followers have `leaseReads`. */
function cluster(followers) {
  const lab = new Lab({ size: 3 })
  for (const id of lab.ids) lab.start(id, { leaseReads: id === 'n1' || followers.includes(id) })
  for (const id of followers) lab.tick(id, 10)
  lab.elect('n1')
  return lab
}

function readsFromLease(lab) {
  lab.step('n1', { kind: 'read', id: 1 })
  return lab.node('n1').readable.length > 0
}

it('serves no stale read after followers without leases have elected another leader', () => {
  const lab = cluster([])
  lab.beat('n1')
  for (const id of ['n2', 'n3']) lab.step(id, { kind: 'peer-gone', peer: 'n1' })
  for (const id of lab.ids) lab.tick(id)
  lab.settle(isolating('n1'))
  expect(lab.leaders).toEqual(['n1', 'n2'])
  expect(readsFromLease(lab)).toBe(false)
})

it.each([
  ['n3', true],
  ['n2', false],
])('with leases on n1 and n2, and %s unreachable, holds a lease: %s', (unreachable, hasLease) => {
  const lab = cluster(['n2'])
  lab.beat('n1')
  for (let beats = 0; beats < 2; beats++) lab.beat('n1', isolating(unreachable))
  expect(readsFromLease(lab)).toBe(hasLease)
  lab.settle(isolating(unreachable))
  expect(lab.node('n1').readable).toHaveLength(1)
})
