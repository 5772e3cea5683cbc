/** The released library programs and workflow tests give their released results with today's build. */
import { expect, it } from 'vitest'
import { releases } from '../../../scripts/lib/released-build.ts'
import { Checkout } from '../../../scripts/lib/released/checkout.ts'
import { needsBuild, releasedExamples, tryExample } from '../../../scripts/lib/released/examples.ts'

const examples = releases.flatMap((release) => releasedExamples(release).map((each) => ({ ...each, ...release })))

it.each(examples.filter(needsBuild))('runs $from of $version', async (example) => {
  expect(await tryExample(new Checkout(), example)).toMatchObject(example.result)
})
