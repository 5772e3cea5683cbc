import { expect, it } from 'vitest'
import { findSource } from '../../../../src/features/servers/volumes/per-user/source-node.ts'

const old = 'a node of an older release'

it.for([
  ['the last node, even if another has newer files', 'n1', { n1: 1, n2: 2, n3: null }, 'n1', false],
  ['the last node if it does not answer', 'n1', { n1: old, n2: 2, n3: null }, 'n1', false],
  ['the newest files if the last node has none', 'n1', { n1: null, n2: 1, n3: 2 }, 'n3', false],
  ['the newest files if the last node is forgotten', undefined, { n1: 1, n2: 3, n3: 2 }, 'n2', false],
  ['the first name in a tie', undefined, { n3: 1, n2: 1, n1: null }, 'n2', false],
  ['the last node if none has files', 'n1', { n1: null, n2: null, n3: null }, 'n1', false],
  ['nothing for certain while a node does not answer', 'n1', { n1: null, n2: old, n3: null }, 'n1', true],
])('chooses %s', async ([, last, savedAt, node, isUncertain]) => {
  const request = async (to: string) =>
    savedAt[to] === old ? Promise.reject(new Error('no such method')) : savedAt[to]
  const parts = { node: 'n1', rpc: { request }, members: () => Object.keys(savedAt), reachable: () => true }
  expect(await findSource({ ...parts, nodeOf: () => last }, 's', 'k1')).toEqual({ node, isUncertain })
})
