import { expect, it } from 'vitest'
import { holdingSources, impersonalTables, unrecordedTables } from '../../src/features/holding-sources.ts'
import { stateModules } from '../../src/features/state-modules.ts'
import { keyringState } from '../../src/state/machine/keyring.ts'

it('says once of every table what it holds for a principal, in src/features/holding-sources.ts', () => {
  const declared = [keyringState, ...stateModules].flatMap(({ name, tables }) =>
    Object.keys(tables).map((table) => `${name}.${table}`),
  )
  const classed = [
    ...holdingSources.flatMap(({ tables }) => tables),
    ...Object.values(unrecordedTables).flat(),
    ...impersonalTables,
  ]
  expect(classed.toSorted()).toEqual(declared.toSorted())
})
