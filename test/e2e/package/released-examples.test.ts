/** The released library programs and workflow tests give their released results with today's build. */
import { expect, it } from 'vitest'
import { lastRelease } from '../../../scripts/lib/released-build.ts'
import { Checkout } from '../../../scripts/lib/released/checkout.ts'
import { needsBuild, releasedExamples, tryExample } from '../../../scripts/lib/released/examples.ts'

it.each(releasedExamples(lastRelease).filter(needsBuild))('runs $from of the last release', async (example) => {
  expect(await tryExample(new Checkout(), example)).toMatchObject(example.result)
})
