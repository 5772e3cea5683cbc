/** The released commands, configurations and workflows are still accepted. test/e2e runs the examples that need a build. */
import { expect, it } from 'vitest'
import { lastRelease } from '../../../scripts/lib/released-build.ts'
import { Checkout } from '../../../scripts/lib/released/checkout.ts'
import { needsBuild, releasedExamples, tryExample } from '../../../scripts/lib/released/examples.ts'
import { retiredExamples } from '../../released/retired-names.ts'

const anError = expect.stringContaining('Error')

it('accepts the examples of the last release', { timeout: 240_000 }, async () => {
  for (const example of releasedExamples(lastRelease).filter((each) => !needsBuild(each))) {
    const result = await tryExample(new Checkout(), example).catch(String)
    const isRetired = retiredExamples.some(({ includes }) => example.text.includes(includes))
    const expected = isRetired ? anError : example.result
    expect.soft({ result }, `${example.from}: ${example.text}`).toMatchObject({ result: expected })
  }
})
