/** Every name of the last release still exists. A new name needs no entry: `npm run freeze` records it with its release. */
import { beforeAll, expect, it } from 'vitest'
import { lastRelease } from '../../../scripts/lib/released-build.ts'
import { Checkout } from '../../../scripts/lib/released/checkout.ts'
import { namesIn, releasedNames } from '../../../scripts/lib/released/names.ts'
import { retiredNames } from '../../released/retired-names.ts'

const released = releasedNames(lastRelease)
const retired = retiredNames.flatMap(({ names }) => names)
let present: Set<string>

beforeAll(async () => {
  present = await namesIn(new Checkout())
}, 120_000)

it('keeps the names of the last release', () => {
  expect(released.filter((name) => !present.has(name) && !retired.includes(name))).toEqual([])
})

it('excuses only released names that are gone', () => {
  expect(retired.filter((name) => present.has(name) || !released.includes(name))).toEqual([])
})

it('has released names of every kind', () => {
  const kinds = new Set(released.map((name) => name.split(' ')[0]))
  expect(kinds).toEqual(
    new Set('command error export field flag key log member metric operation route tool'.split(' ')),
  )
})
