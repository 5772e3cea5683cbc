import { readdirSync } from 'node:fs'
import path from 'node:path'
import { expect, it } from 'vitest'
import { hashOf } from '../../../../src/blobs/keys.ts'
import { registerAnswerBlobs } from '../../../../src/features/clients/idempotency/answer-blobs.ts'
import { AnswerStore } from '../../../../src/features/clients/idempotency/answer-store.ts'
import { callKeysState } from '../../../../src/features/clients/idempotency/state.ts'
import { blobsIn } from '../../../../src/features/cluster/backup/backed-up-blobs.ts'
import { silentLog as log } from '../../../../src/std/log/log.ts'
import { blobCluster } from '../../../blobs/blob-cluster.ts'
import { memoryState } from '../../../doubles/memory-state.ts'

function settle(state, key, answer, time) {
  state.apply('claim', { key, fingerprint: '', owner: 'n1', token: key, ttlMs: 1000, replaces: null }, time)
  state.apply('settle', { key, token: key, answer, ttlMs: 1000 }, time)
}

it.each([2, 3])('keeps a large answer after its node is lost, at feature level %i', async (level) => {
  const { nodes, down } = blobCluster()
  const state = memoryState(callKeysState)
  state.raiseLevel(level)
  const [first, second] = nodes.map(
    ({ node, rpc, store }) =>
      new AnswerStore({ node, peers: () => ['n2', 'n3'], rpc, blobs: store, state: state.handle, log }),
  )
  const text = 'x'.repeat(600)
  const answer = await first.save('result', text)
  settle(state, 'k', answer, 0)
  down.add('n1')
  expect(await second.load(answer)).toBe(text)
  expect('bytes' in answer).toBe(level === 3)
  expect(blobsIn(state.capture().rows)).toEqual(level === 3 ? [{ key: `answers/${hashOf(text)}`, bytes: 600 }] : [])
})

it('deletes the oldest answers above the limit, and an answer when its last key expires', async () => {
  const { nodes, until } = blobCluster(['n1'])
  const [{ store, dataDir }] = nodes
  const state = memoryState(callKeysState)
  async function answer(key, text, time, size = { bytes: 4 }) {
    await store.write('answers/', text)
    settle(state, key, { kind: 'result', digest: hashOf(text), holders: ['n1'], ...size }, time)
  }
  const holds = (...texts) =>
    until(() => expect(readdirSync(path.join(dataDir, 'answers')).sort()).toEqual(texts.map(hashOf).sort()))
  await answer('z', 'aaaa', 1)
  await answer('y', 'bbbb', 2)
  registerAnswerBlobs(store, state.handle, 8)
  await answer('x', 'cccc', 3, {})
  await holds('bbbb', 'cccc')
  await answer('w', 'bbbb', 500)
  state.advanceTo(1100)
  await holds('bbbb')
  state.advanceTo(2000)
  await holds()
})
