import { expect, it } from 'vitest'
import { defaultKeys } from '../../src/model/server-defaults.ts'

it.each([
  [{ command: 'c' }, { replicas: 1 }],
  [{ transport: { command: 'c' } }, { replicas: 1 }],
  [
    { command: 'c', placement: { spread: 'zone' } },
    { replicas: 1, spread: 'zone' },
  ],
  [{ command: 'c', placement: { replicas: null } }, undefined],
  [{ url: 'u' }, undefined],
])('gives a command one replica unless asked otherwise: %j', (entry, placement) => {
  expect(defaultKeys(entry, { featureLevel: 4, authentication: false })).toEqual({ placement })
})

it.each([
  [{ command: 'c' }, 4, { isolation: 'principal' }],
  [{ command: 'c' }, 3, {}],
  [{ command: 'c', volume: true }, 4, {}],
  [{ command: 'c', placement: { exclusive: true } }, 4, {}],
  [{ command: 'c', isolation: 'shared' }, 4, {}],
  [{ url: 'u' }, 4, {}],
])('isolates the principals of %j at feature level %i: %j', (entry, featureLevel, keys) => {
  const { isolation } = defaultKeys(entry, { featureLevel, authentication: true })
  expect({ isolation }).toEqual(keys)
})
