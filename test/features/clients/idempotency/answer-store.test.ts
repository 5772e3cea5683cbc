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

it.each([2, 3, 4])('keeps a large answer after its node is lost, at feature level %i', async (level) => {
  const { nodes, down } = blobCluster()
  const state = memoryState(callKeysState)
  state.raiseLevel(level)
  const { sealer } = state
  const [first, second] = nodes.map(
    ({ node, rpc, store }) =>
      new AnswerStore({ node, peers: () => ['n2', 'n3'], rpc, blobs: store, state: state.handle, sealer, log }),
  )
  const text = 'x'.repeat(600)
  const outcome = { kind: 'result', result: text }
  await first.prepare()
  const answer = await first.save('k', outcome)
  settle(state, 'k', answer, 0)
  down.add('n1')
  expect(await second.load('k', answer)).toEqual(outcome)
  expect('bytes' in answer).toBe(level >= 3)
  expect(answer.digest === hashOf(text)).toBe(level < 4)
  expect(blobsIn(state.capture().rows)).toEqual(
    level >= 3 ? [{ key: `answers/${answer.digest}`, bytes: answer.bytes }] : [],
  )
  expect(answer.bytes === 600).toBe(level === 3)
})

it('encrypts answers from feature level 4, each for its own key, and still reads plain ones', async () => {
  const [{ node, rpc, store }] = blobCluster(['n1']).nodes
  const { handle, sealer, raiseLevel } = memoryState(callKeysState)
  const answers = new AnswerStore({ node, peers: () => [], rpc, blobs: store, state: handle, sealer, log })
  const outcomes = ['"planted"', `"${'planted'.repeat(100)}"`].map((result) => ({ kind: 'result', result }))
  const saveAll = async (level) => {
    raiseLevel(level)
    await answers.prepare()
    return Promise.all(outcomes.map((outcome) => answers.save('k', outcome)))
  }
  const [plain, sealed] = [await saveAll(3), await saveAll(4)]
  const isReadable = async ({ text, digest }) =>
    String(text ?? (await store.files.read(`answers/${digest}`))).includes('planted')
  expect(await Promise.all([...plain, ...sealed].map(isReadable))).toEqual([true, true, false, false])
  expect(await Promise.all([...plain, ...sealed].map((answer) => answers.load('k', answer)))).toEqual([
    ...outcomes,
    ...outcomes,
  ])
  expect(await answers.load('other', sealed[0])).toBeNull()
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
