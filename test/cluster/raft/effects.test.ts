import { describe, expect, it } from 'vitest'
import { Lab } from './lab.ts'

// Every step of the lab checks the converse: there is never an effect while `hasEffects` is false.
describe('hasEffects is false after', () => {
  const lab = new Lab({ size: 3 }).startAll()
  lab.elect('n1')
  lab.beat('n1')

  it('a tick', () => {
    const follower = lab.raft('n2')
    follower.step({ kind: 'tick', now: lab.now })
    expect(follower.hasEffects).toBe(false)
  })

  it('the last acknowledgement of an already committed entry', () => {
    const leader = lab.raft('n1')
    lab.propose('n1', { id: 'a' })
    lab.persistAll('n1')
    for (const request of lab.takeMessages(({ to }) => to !== 'n1')) lab.deliver(request)
    for (const id of ['n2', 'n3']) lab.persistAll(id)
    const [first, last] = lab.takeMessages(({ kind }) => kind === 'append-accepted')
    const heard = [first, last].map((message) => {
      if (message === undefined) throw new Error('two followers answer')
      leader.step({ kind: 'message', message })
      const { hasEffects } = leader
      lab.take('n1')
      return hasEffects
    })
    expect(heard).toEqual([true, false])
  })

  it('a finished write of entries that are not known to be committed', () => {
    lab.propose('n1', { id: 'b' })
    for (const request of lab.takeMessages(({ to }) => to === 'n2')) lab.deliver(request)
    const follower = lab.raft('n2')
    follower.step({ kind: 'persisted', seq: lab.write('n2').seq })
    expect(follower.hasEffects).toBe(false)
  })
})
