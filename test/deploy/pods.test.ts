/** The rendered chart with real nodes as its pods. The tests continue one another, and no ConfigMap reaches a running pod unasked. */
import { rmSync } from 'node:fs'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { Kube } from './kube/kube.ts'
import { addNotes, command, expectMembers, hostOfNotes, moveNotes, scale, underCalls, values } from './workload.ts'

let kube: Kube
let clusterId: string

beforeAll(async () => {
  kube = await Kube.start()
  await scale(kube, 3)
  await addNotes(kube)
  clusterId = (await kube.request('GET /v1/raft')).body.clusterId
})
afterAll(() => kube?.stop())

it('grows from three pods to five and shrinks to three under calls, with a volume, and no call fails', async () => {
  const first = [...kube.pods.values()]
  await underCalls(kube, 'grow', () => scale(kube, 5))
  await moveNotes(kube, 'quorate-4')
  const surplus = [kube.pod(3), kube.pod(4)]
  await underCalls(kube, 'shrink', () => scale(kube, 3))
  expect(await Promise.all(surplus.map(({ ended }) => ended))).toEqual([0, 0])
  expect(await hostOfNotes(kube)).toMatch(/quorate-[012]/)
  expect([...kube.pods.values()].map((pod, index) => pod === first[index] && pod.restarts)).toEqual([0, 0, 0])
})

it('shrinks to one pod, which has the volume and accepts writes', async () => {
  await moveNotes(kube, 'quorate-2')
  await underCalls(kube, 'one', () => scale(kube, 1))
  expect(kube.pod(0).restarts).toBe(0)
})

it('reloads the late ConfigMap of another size', async () => {
  await kube.install({
    ...values,
    replicas: 1,
    config: { ...values.config, mcpServers: { late: { ...command('echo'), sandbox: false, isolation: 'shared' } } },
  })
  kube.syncVolumes()
  await kube.until('the new server', async () => (await kube.request('GET /v1/servers/late')).body.isServing)
  expect(kube.log('quorate-0')).not.toContain('config-reload-failed')
})

it('grows again over the old volumes', async () => {
  await underCalls(kube, 'again', () => scale(kube, 3))
  expect([...kube.pods.values()].map(({ restarts }) => restarts)).toEqual([0, 0, 0])
})

it('keeps a pod that is only restarted as a member', async () => {
  const changes = (): number => kube.log('quorate-0').split('raft-configuration').length
  const before = changes()
  expect(await kube.pod(2).delete()).toBe(0)
  await kube.settled()
  expect(changes()).toBe(before)
})

it('admits pod 0 again after it has lost its disk, and forms no second cluster while the others are frozen', async () => {
  for (const ordinal of [1, 2]) kube.pod(ordinal).signal('SIGSTOP')
  kube.pending.add('quorate-0')
  await kube.lose(kube.pod(0))
  rmSync(kube.claim('quorate-0'), { recursive: true })
  kube.pending.clear()
  const logged = kube.log('quorate-0').length
  await kube.until('the empty pod', () =>
    kube.log('quorate-0').includes('quorate-1, quorate-2 connect without data', logged),
  )
  for (const ordinal of [1, 2]) kube.pod(ordinal).signal('SIGCONT')
  await kube.settled()
  await expectMembers(kube, 3)
  expect((await kube.request('GET /v1/raft', { to: kube.pod(0) })).body).toMatchObject({ clusterId })
  await underCalls(kube, 'healed', () => undefined)
})
