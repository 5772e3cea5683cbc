import path from 'node:path'
import { expect, it } from 'vitest'
import { inheritedSecret, refuseContradictions } from '../../src/cli/commands/setup/node-environment.ts'

const place = { dataDir: path.resolve('node/data'), isService: false }
const service = { ...place, isService: true }
const node = { id: 'n1', clusterName: 'quorate' }

it('finds the secret that a node in the foreground would use, and refuses an invalid one', () => {
  const env = { QUORATE_CLUSTER_SECRET: 'a'.repeat(32), QUORATE_LISTEN_HTTP: '0.0.0.0:1' }
  expect(inheritedSecret({ env }, place)).toBe('a'.repeat(32))
  expect([inheritedSecret({ env }, service), inheritedSecret({ env: {} }, place)]).toEqual([null, null])
  expect(() => inheritedSecret({ env: { QUORATE_CLUSTER_SECRET: 'short' } }, place)).toThrow('QUORATE_CLUSTER_SECRET')
  expect(() => inheritedSecret({ env: { QUORATE_CLUSTER_SECRET_FILE: 'missing' } }, place)).toThrow('missing')
})

it.each(['NODE_ID', 'NODE_DATA_DIR', 'CLUSTER_NAME'])(
  'refuses a QUORATE_%s that contradicts the file, unless the node is a service',
  (name) => {
    const env = { [`QUORATE_${name}`]: 'other' }
    expect(() => refuseContradictions({ env }, place, node)).toThrow(`QUORATE_${name} is set to "other"`)
    expect(() => refuseContradictions({ env }, service, node)).not.toThrow()
  },
)

it('accepts variables that agree with the file', () => {
  const env = { QUORATE_NODE_ID: 'n1', QUORATE_NODE_DATA_DIR: 'node/data', QUORATE_LOG_LEVEL: 'debug' }
  expect(() => refuseContradictions({ env }, place, node)).not.toThrow()
})
