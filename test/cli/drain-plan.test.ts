import { expect, it } from 'vitest'
import { announceDrainPlan } from '../../src/cli/printers/drain-plan.ts'

it('announces each kind of move as a sentence', () => {
  let said = ''
  const moves = [
    { server: 'a', reason: 'to n2; it restarts' },
    { server: 'b', reason: 'its users get new processes on other nodes' },
  ]
  const terminal = { env: {}, stderr: { write: (text) => (said += text) } }
  announceDrainPlan(terminal, { moves, unavailable: [], losesData: [] })
  expect(said).toBe('server a moves to n2; it restarts\nserver b moves: its users get new processes on other nodes\n')
})
