import { expect, it } from 'vitest'
import { TurnEnd } from '../../src/std/turn-end.ts'

it('continues the tasks of each tick together, stage by stage and in order', async () => {
  const turnEnd = new TurnEnd()
  for (let turn = 0; turn < 2; turn += 1) {
    const steps: string[] = []
    const task = async (name: string) => {
      // Each task starts in a callback of its own, like a socket read.
      await new Promise((resolve) => void setImmediate(resolve))
      steps.push(`read ${name}`)
      await turnEnd.wait()
      steps.push(`parse ${name}`)
      await Promise.resolve()
      steps.push(`send ${name}`)
    }
    await Promise.all([task('a'), task('b')])
    expect(steps).toEqual(['read a', 'read b', 'parse a', 'parse b', 'send a', 'send b'])
  }
})
