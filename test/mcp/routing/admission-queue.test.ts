import { expect, it } from 'vitest'
import { AdmissionQueue } from '../../../src/mcp/routing/admission-queue.ts'
import { Random } from '../../../src/std/random.ts'

const claim = (client, more = {}) => ({ server: 's', concurrencyMax: 1, demand: null, client, ...more })

it('lets clients take turns, and refuses the heaviest when the queue is full', () => {
  const queue = new AdmissionQueue({})
  const refused = 'aaaaabb'.split('').map((client) => queue.enqueue(claim(client), 5)?.client ?? '-')
  expect(refused.join('')).toBe('-----aa')
  expect(queue.waiting.map(({ client }) => client).join('')).toBe('aabab')
})

it('does not let small calls overtake a large one, or hold up unrelated ones', () => {
  const queue = new AdmissionQueue({ gpu: 2 })
  const [small, large, other] = [{ gpu: 1 }, { gpu: 2 }, { cpu: 1 }].map((demand) =>
    claim('a', { concurrencyMax: 9, demand }),
  )
  queue.tryAcquire(small)
  queue.enqueue(large, 9)
  expect([queue.tryAcquire(small), queue.tryAcquire(other)]).toEqual([false, true])
  queue.release(small)
  expect(queue.admit()).toEqual([large])
})

it('does not starve a call whose two resources are never free at the same time', () => {
  const queue = new AdmissionQueue({ gpu: 1, api: 3 })
  const [gpu, api, both] = [{ gpu: 1 }, { api: 1 }, { gpu: 1, api: 2 }].map((demand) =>
    claim('a', { concurrencyMax: 9, demand }),
  )
  for (const each of [api, api, gpu]) queue.tryAcquire(each)
  queue.enqueue(both, 9)
  expect(queue.admit()).toEqual([])
  for (const each of [api, api]) queue.release(each)
  expect(queue.admit()).toEqual([])
  // Only the amount that the waiting call does not need is available.
  expect([queue.tryAcquire(api), queue.tryAcquire(api)]).toEqual([true, false])
  queue.release(gpu)
  expect(queue.admit()).toEqual([both])
})

it('never exceeds a limit, strands a call or leaks a resource', () => {
  for (let seed = 0; seed < 30; seed += 1) {
    const random = new Random(seed)
    const queue = new AdmissionQueue({ gpu: 4, cpu: 0.7 })
    const running = []
    for (let step = 0; step < 200 || running.length > 0; step += 1) {
      if (step < 200 && random.below(5) < 3) {
        const demand = [null, { gpu: 1 + random.below(4) }, { gpu: 1, cpu: (1 + random.below(7)) / 10 }][
          random.below(3)
        ]
        const next = claim(`c${random.below(3)}`, { server: `s${random.below(2)}`, concurrencyMax: 3, demand })
        if (queue.tryAcquire(next)) running.push(next)
        else queue.enqueue(next, 10)
      } else if (running.length > 0) queue.release(running.splice(random.below(running.length), 1)[0])
      running.push(...queue.admit())
      const total = (name) => running.reduce((sum, { demand }) => sum + (demand?.[name] ?? 0), 0)
      const slots = running.filter(({ server }) => server === 's0').length
      expect(total('gpu') <= 4 && total('cpu') < 0.71 && slots <= 3 && queue.waiting.length <= 20, `seed ${seed}`).toBe(
        true,
      )
    }
    expect([queue.waiting, queue.inUse]).toEqual([[], {}])
  }
})
