import { expect, it } from 'vitest'
import { missingParts } from '../../../../src/features/cluster/backup/core/missing.ts'

it('names each kind of data that a backup lacks, and nothing that it holds', () => {
  const [upload, unused, document] = ['a', 'b', 'c'].map((digit) => digit.repeat(64))
  const rows = [
    ['volumes.volumes', 'notes', { layers: [{ key: 'v1' }, { key: 'v2' }] }],
    ['volumes.volumes', 'whole', { layers: [{ key: 'v3' }] }],
    ['user-volumes.volumes', 'memory/0f', { layers: [{ key: 'u1' }], user: { principal: 'key:ada' } }],
    ['packages.packages', '1', { name: 'pkg', version: '1.2.3', lock: { key: 'l' }, builds: { any: { key: 'p1' } } }],
    ['servers.registered', 'mine', { package: { upload } }],
    ['servers.registered', 'billing', { api: { digest: document } }],
  ].map(([table, key, value]) => ({ table, key, value }))
  const keys = ['v1', 'v2', 'u1', 'p1', `package-uploads/${upload}`, `package-uploads/${unused}`, `apis/${document}`]
  expect(missingParts(rows, keys)).toEqual([
    'the volume of server notes',
    'the volume of key:ada for server memory',
    'the package pkg 1.2.3',
    'the upload of server mine',
    'the upload bbbbbbbbbbbb',
    'the OpenAPI document of server billing',
  ])
})
