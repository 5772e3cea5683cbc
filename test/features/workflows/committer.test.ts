import { expect, it } from 'vitest'
import { Committer } from '../../../src/features/workflows/owner/committer.ts'
import { ManualClock } from '../../cluster/consensus/manual-clock.ts'

/** `commands` has the time and the size of each proposal. */
function committerWith(commitMs: number) {
  const clock = new ManualClock()
  const commands: { atMs: number; updates: number }[] = []
  const sleep = (ms: number) => new Promise<void>((resolve) => void clock.after(ms, resolve))
  const propose = (_, updates) => {
    commands.push({ atMs: clock.now(), updates: updates.length })
    return sleep(commitMs).then(() => updates.map(() => true))
  }
  const options = {
    clock,
    state: { propose },
    traffic: { begin() {}, end() {} },
    defer: (run) => void sleep(0).then(run),
  }
  const committer = new Committer(options, new AbortController().signal)
  return {
    committer,
    commands,
    /** Resolves to the time at which the run has ended. */
    run: async ({ steps, stepMs, afterMs = 0 }) => {
      await sleep(afterMs)
      for (let left = steps; left >= 0; left--) {
        await committer.commit({ progress: { phase: left > 0 ? 'steps' : 'done' } }, 1)
        if (left > 0) await sleep(stepMs)
      }
      return clock.now()
    },
    advance: async (ms: number) => {
      for (let turn = 0; turn < 4 * ms; turn++) {
        await new Promise(setImmediate)
        clock.advance(0.25)
      }
    },
  }
}

it('commits the quick steps of many runs together', async () => {
  const { run, advance, commands } = committerWith(4)
  const runs = Array.from({ length: 20 }, (_, at) => run({ steps: 30, stepMs: 1 + (at % 5), afterMs: at }))
  await advance(600)
  await Promise.all(runs)
  expect((20 * 31) / commands.length).toBeGreaterThan(16)
})

it('does not delay a few runs', async () => {
  const { run, advance, commands } = committerWith(4)
  void run({ steps: 1, stepMs: 100 })
  void run({ steps: 1, stepMs: 100 })
  void run({ steps: 0, stepMs: 0, afterMs: 1 })
  await advance(10)
  expect(commands[1].atMs - commands[0].atMs).toBeLessThan(5)
})

it.each([
  [2, 4],
  [50, 20],
])('after a commit of %i ms, waits at most %i ms for slow steps', async (commitMs, pauseMs) => {
  const { run, advance, commands } = committerWith(commitMs)
  for (let at = 0; at < 10; at++) void run({ steps: 1, stepMs: 1000 })
  void run({ steps: 0, stepMs: 0, afterMs: 1 })
  await advance(100)
  expect(commands.map(({ updates }) => updates)).toEqual([10, 1])
  expect(commands[1].atMs - commands[0].atMs - commitMs).toBeLessThan(pauseMs + 1)
})

it('holds a start for the next command only under load, and briefly if no commit ends', async () => {
  const { committer, run, advance } = committerWith(100)
  for (let at = 0; at < 10; at++) void run({ steps: 5, stepMs: 1 })
  await advance(1)
  expect(committer.nextCommand()).toBeUndefined()
  await advance(110)
  let isReleased = false
  void committer.nextCommand()?.then(() => (isReleased = true))
  await advance(19)
  expect(isReleased).toBe(false)
  await advance(2)
  expect(isReleased).toBe(true)
})
