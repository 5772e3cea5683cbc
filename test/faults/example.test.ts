import { expect, it } from 'vitest'
import { expectRollback, runExample } from '../e2e/workflows/example-bed.ts'

it('moves the real sizes across the nodes although one is killed', { timeout: 900_000 }, async () => {
  const { stdout, stderr } = await runExample(['--large', '--kill-node'], 'succeeded')
  expect(stdout).toMatch(/"dataBytes":850\d{5},"modelBytes":125000000/)
  expect(stdout).toContain('"product":"tent"')
  expect(new Set(stderr.match(/ on n\d/g)).size).toBe(3)
})

it('rolls back in order although a node is killed', () => expectRollback('--kill-node'))
