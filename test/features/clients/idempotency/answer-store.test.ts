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

function threeStores() {
  const { nodes, down } = blobCluster()
  const state = memoryState(callKeysState)
  const { sealer } = state
  const stores = nodes.map(
    ({ node, rpc, store }) => new AnswerStore({ node, rpc, blobs: store, state: state.handle, sealer, log }),
  )
  return { nodes, down, state, stores }
}

const large = 'x'.repeat(600)
const largeOutcome = { kind: 'result', result: large }

it('reads an answer of feature level 2 from a node that its record names', async () => {
  const { nodes, down, state, stores } = threeStores()
  const answer = { kind: 'result', digest: hashOf(large), holders: ['n1', 'n3'] }
  settle(state, 'k', answer, 0)
  await nodes[2].store.write('answers/', large)
  down.add('n1')
  expect(await stores[1].load('k', answer)).toEqual(largeOutcome)
  expect(blobsIn(state.capture().rows)).toEqual([])
})

it('keeps a large answer after its node is lost', async () => {
  const {
    down,
    state,
    stores: [first, second],
  } = threeStores()
  await first.prepare()
  const answer = await first.save('k', largeOutcome)
  settle(state, 'k', answer, 0)
  down.add('n1')
  expect(await second.load('k', answer)).toEqual(largeOutcome)
  expect(blobsIn(state.capture().rows)).toEqual([{ key: `answers/${answer.digest}`, bytes: answer.bytes }])
})

it('encrypts answers, each for its own key, and still reads plain ones', async () => {
  const [{ node, rpc, store }] = blobCluster(['n1']).nodes
  const { handle, sealer } = memoryState(callKeysState)
  const answers = new AnswerStore({ node, rpc, blobs: store, state: handle, sealer, log })
  const outcomes = ['"planted"', `"${'planted'.repeat(100)}"`].map((result) => ({ kind: 'result', result }))
  const [small, big] = outcomes.map(({ result }) => result)
  await store.write('answers/', big)
  const plain = [
    { kind: 'result', text: small },
    { kind: 'result', digest: hashOf(big), holders: [node], bytes: big.length },
  ]
  await answers.prepare()
  const sealed = await Promise.all(outcomes.map((outcome) => answers.save('k', outcome)))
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
