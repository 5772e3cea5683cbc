import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import * as fc from 'fast-check'
import { expect, it, onTestFinished } from 'vitest'
import { parse } from 'yaml'
import {
  checkedClusterName,
  checkedLabels,
  checkedNodeId,
  oneHost,
} from '../../../../src/cli/commands/setup/setup-options.ts'
import { loadConfig } from '../../../../src/config/load.ts'
import { nodeFileText } from '../../../../src/features/cluster/enrolment/node-file.ts'
import { machineKeyName } from '../../../../src/model/identity/machine-key.ts'
import { OperatingError } from '../../../../src/model/operating-error.ts'
import { scaled } from '../../../scale.ts'

/** What `check` makes of the inputs that it does not refuse. */
const accepted = (inputs, check) =>
  inputs
    .map((input) => {
      try {
        return check(input)
      } catch (error) {
        if (error instanceof OperatingError) return null
        throw error
      }
    })
    .filter((value) => value !== null)

/** Text that YAML, JavaScript or the loader could take for something else. */
const specialTexts = [
  ['', ' ', '1', '007', '1e3', '0x1f', '1.10', '.inf', 'true', 'no', 'null', '~', '-', '---', '2027-01-03'],
  ['a: b', '#a', '*a', '[a]', '$HOME', '$$', '${HOME}', 'node', 'constructor', '__proto__', 'a.b', 'a/b'],
  ['\u00A0eu', 'a:\u00A0b', 'a\tb', 'a\nb', '\uFFFD', 'a\u2013b'],
].flat()
const special = fc.constantFrom(...specialTexts)
const word = fc.oneof(special, fc.stringMatching(/^[\w./-]{1,8}$/))
const text = fc.oneof(special, fc.string({ unit: 'grapheme', maxLength: 8 }))
const label = fc.tuple(word, text).map((pair) => pair.join('='))
const peer = fc.constantFrom('10.0.0.1:6271', '192.168.1.2:6271', '[fd00::2]:6271', 'n1.example.com:6271')

const machine = fc.record({
  clusterName: accepted(word, checkedClusterName),
  id: accepted(word, checkedNodeId),
  host: accepted(fc.oneof(fc.ipV4(), fc.ipV6(), fc.domain()), oneHost).filter((host) => !/^127\.|^::1$/.test(host)),
  port: fc.integer({ min: 1, max: 65_533 }),
  peers: fc.array(peer, { minLength: 1, maxLength: 6 }),
  labels: accepted(fc.array(label, { maxLength: 3 }), checkedLabels),
  mayVote: fc.boolean(),
})

it('writes a file that loads with the same values, for any flags that join accepts, also on a second join', async () => {
  const dir = mkdtempSync(path.join(tmpdir(), 'quorate-node-file-'))
  onTestFinished(() => rmSync(dir, { recursive: true }))
  const file = path.join(dir, 'cluster.yaml')
  const settings = { auth: { apiKeys: [{ name: 'admin', sha256: 'a'.repeat(64), roles: ['admin'] }] } }

  const property = fc.property(fc.array(machine, { minLength: 1, maxLength: 2 }), (joins) => {
    let earlier = null
    let labels = {}
    let voter = true
    for (const joined of joins) {
      earlier = nodeFileText({ ...joined, dataDir: path.join(dir, 'data'), privatePaths: [], settings }, earlier)
      writeFileSync(file, earlier)
      labels = { ...labels, ...joined.labels }
      voter &&= joined.mayVote

      const { config } = loadConfig({ file, needsSecret: false })
      expect(config.cluster).toMatchObject({ name: joined.clusterName, join: [...new Set(joined.peers)] })
      expect(config.node).toMatchObject({ id: joined.id, voter })
      expect(config.node.labels).toEqual(labels)
    }
  })
  await fc.assert(property, { numRuns: scaled(200) })
})

it('accepts the labels that people write', () => {
  const labels = { zone: 'eu-west-1', 'example.com/rack': 'A 12', city: 'São Paulo', gpu: 'true', query: 'a=b' }
  expect(checkedLabels(Object.entries(labels).map((pair) => pair.join('=')))).toEqual(labels)
})

it("a file has its own machine's key, and no other machine's", () => {
  const entry = (name: string) => ({ name, sha256: 'a'.repeat(64), roles: ['admin'] })
  const fileOf = (id: string, apiKeys, earlier = null) => {
    const node = {
      clusterName: 'c',
      id,
      host: '10.0.0.2',
      port: 6270,
      dataDir: '/d',
      peers: [],
      labels: {},
      mayVote: true,
    }
    return nodeFileText(
      { ...node, privatePaths: [], settings: { auth: { apiKeys } }, machineKey: entry(machineKeyName(id)) },
      earlier,
    )
  }
  const namesIn = (file: string) => parse(file).auth.apiKeys.map(({ name }) => name)
  const first = fileOf('n2', [entry('admin'), entry(machineKeyName('n1'))])
  expect(namesIn(first)).toEqual(['admin', 'quorate:root@n2'])
  expect(namesIn(fileOf('n4', [], first))).toEqual(['admin', 'quorate:root@n4'])
  expect(namesIn(fileOf('n2', []))).toEqual([])
  expect(new Set(['a', 'b'].map((last) => machineKeyName('n'.repeat(63) + last))).size).toBe(2)
  expect(machineKeyName('n'.repeat(64))).toHaveLength(64)
})
