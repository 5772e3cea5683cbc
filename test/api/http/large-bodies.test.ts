import { EventEmitter } from 'node:events'
import { expect, it } from 'vitest'
import { LargeBodies } from '../../../src/api/http/large-bodies.ts'

const mebibyte = 1024 * 1024

/** Receives a body in chunks. Returns a function that ends the response. */
function receive(bodies, holder, bytes) {
  const outgoing = new EventEmitter()
  const allowance = bodies.allowanceFor({ socket: {} }, outgoing, holder)
  for (let left = bytes; left > 0; left -= 65_536) allowance.take(Math.min(left, 65_536))
  return () => outgoing.emit('close')
}

it('bounds many modest bodies of one caller, and keeps headroom for others', () => {
  const bodies = new LargeBodies(20 * mebibyte)
  const ends = Array.from({ length: 39 }, () => receive(bodies, 'key:greedy', 240_000))
  expect(() => receive(bodies, 'key:greedy', 240_000)).toThrow('request bodies exceed the limit of 10485760 bytes')
  receive(bodies, 'key:greedy', 1000)
  receive(bodies, 'key:ada', 240_000)()
  ends[0]()
  expect(() => receive(bodies, 'key:greedy', 240_000)).not.toThrow()
})

it('admits one body beyond the budget beside modest ones, and no second', () => {
  const bodies = new LargeBodies(20 * mebibyte)
  receive(bodies, 'key:ada', 100_000)
  const end = receive(bodies, 'key:batch', 30 * mebibyte)
  receive(bodies, 'key:ada', 100_000)
  expect(() => receive(bodies, 'key:batch', mebibyte)).toThrow('large request bodies exceed')
  end()
  expect(() => receive(bodies, 'key:batch', 30 * mebibyte)).not.toThrow()
})
