/** Every expression keeps its released value, unless corrections.ts says why that value was wrong. */
import { isDeepStrictEqual } from 'node:util'
import { expect, it } from 'vitest'
import { releases } from '../../scripts/lib/released-build.ts'
import { Checkout } from '../../scripts/lib/released/checkout.ts'
import { evaluatorOf, releasedExpressions } from '../../scripts/lib/released/expressions.ts'
import { corrections, type Correction } from './corrections.ts'

const evaluate = await evaluatorOf(new Checkout())
const recorded = releases.flatMap((release) =>
  releasedExpressions(release).map((each) => ({ ...each, version: release.version, today: evaluate(each) })),
)
const changed = recorded.filter(({ value, today }) => today.value !== value)

function explains(correction: Correction, { version, source, variables, today }): boolean {
  if (!correction.of.includes(version) || !correction.source.test(source)) return false
  if (correction.error !== undefined) return today.error?.includes(correction.error) === true
  if (correction.values !== undefined) return correction.values.includes(today.value)
  return recorded.some(
    (other) => other.source === source && other.value === today.value && isDeepStrictEqual(other.variables, variables),
  )
}

it('gives every released value that was right', () => {
  expect(recorded.length).toBeGreaterThan(1000)
  expect(changed.filter((each) => !corrections.some((correction) => explains(correction, each)))).toEqual([])
})

it('lists only corrections that have been made', () => {
  expect(corrections.filter((correction) => !changed.some((each) => explains(correction, each)))).toEqual([])
})
