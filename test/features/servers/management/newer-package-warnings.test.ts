import { expect, it } from 'vitest'
import { besideCode, newerPackageWarnings } from '../../../../src/features/servers/management/data-warnings.ts'
import { leavesFilesBehind } from '../../../../src/model/server/volume.ts'

const volume = { bytesMax: 2 ** 20 }
const found = [`${besideCode} (notes.db)`]

it.each([
  ['has no volume', null, null, found, true],
  ['has a volume that lacks its files', volume, volume, found, true],
  ['gets a volume', null, volume, found, false],
  ['has all its files in its volume', volume, volume, [], false],
  ['has no files', null, null, [], false],
])('finds whether a newer package leaves files behind if the server %s', (_, before, after, warnings, isAtRisk) => {
  const added = newerPackageWarnings({ volume: before }, { name: 's', volume: after }, warnings)
  expect(added.some(leavesFilesBehind)).toBe(isAtRisk)
})
