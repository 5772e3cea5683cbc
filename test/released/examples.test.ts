/** The released commands, configurations and workflows are still accepted. test/e2e runs the examples that need a build. */
import { expect, it } from 'vitest'
import { releases } from '../../scripts/lib/released-build.ts'
import { Checkout } from '../../scripts/lib/released/checkout.ts'
import { needsBuild, releasedExamples, tryExample } from '../../scripts/lib/released/examples.ts'

it.each(releases)('accepts the examples that $version added', { timeout: 120_000 }, async (release) => {
  for (const example of releasedExamples(release).filter((each) => !needsBuild(each))) {
    const result = await tryExample(new Checkout(), example).catch(String)
    expect.soft(result, `${example.from}: ${example.text}`).toMatchObject(example.result)
  }
})
