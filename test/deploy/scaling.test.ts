/** The longer cases of the chart, each on a cluster of its own. */
import { readFileSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { lastRelease, releasedBuild, thirdRelease } from '../../scripts/lib/released-build.ts'
import { chart, helm } from './helm.ts'
import { Kube } from './kube/kube.ts'
import {
  addNotes,
  command,
  expectMembers,
  fixtures,
  hostOfNotes,
  moveNotes,
  scale,
  underCalls,
  values,
} from './workload.ts'

async function startKube(): Promise<Kube> {
  const kube = await Kube.start()
  onTestFinished(() => kube.stop())
  return kube
}

async function startCluster(replicas: number): Promise<Kube> {
  const kube = await startKube()
  await scale(kube, replicas)
  await addNotes(kube)
  return kube
}

/** Like `kubectl scale`, which changes no other object. */
function setReplicas(kube: Kube, replicas: number): void {
  kube.statefulSet.spec.replicas = replicas
}

it('follows kubectl scale from one pod to seven, to two, to zero and back', async () => {
  const kube = await startCluster(1)
  await underCalls(kube, 'seven', async () => {
    setReplicas(kube, 7)
    await kube.settled()
    await expectMembers(kube, 7, 5)
    await moveNotes(kube, 'quorate-6')
    setReplicas(kube, 2)
    await kube.settled()
  })
  for (const replicas of [0, 2]) {
    setReplicas(kube, replicas)
    await kube.settled()
  }
  await underCalls(kube, 'back', () => expectMembers(kube, 2, null))
})

it('removes surplus pods that were lost, and admits them again with their old data', async () => {
  const kube = await startCluster(5)
  await moveNotes(kube, 'quorate-4')
  await underCalls(kube, 'before', () => undefined)
  for (const ordinal of [3, 4]) kube.pending.add(`quorate-${ordinal}`)
  await Promise.all([3, 4].map((ordinal) => kube.lose(kube.pod(ordinal))))
  await scale(kube, 3)
  expect(
    [0, 1, 2]
      .map((ordinal) => kube.log(`quorate-${ordinal}`))
      .join()
      .match(/pod-removed/g),
  ).toHaveLength(2)
  kube.pending.clear()
  await scale(kube, 5)
  await underCalls(kube, 'after', () => moveNotes(kube, 'quorate-4'))
  expect([...kube.pods.values()].map(({ restarts }) => restarts)).toEqual([0, 0, 0, 0, 0])
})

it('shrinks to a pod that is only a learner, while a new template restarts it', async () => {
  const kube = await startCluster(3)
  await scale(kube, 4, 3)
  await underCalls(kube, 'before', () => moveNotes(kube, 'quorate-3'))
  expect(await kube.request('POST /v1/nodes/quorate-0/leave')).toMatchObject({ status: 200 })
  await kube.until('pod 0 to return as a learner', async () => {
    const { learners, voters } = (await kube.request('GET /v1/raft', { to: kube.pod(1) })).body
    return learners.includes('quorate-0') && voters.length === 3 && kube.pod(0).isReady
  })
  await kube.install({ ...values, replicas: 1, podLabels: { changed: 'yes' } })
  await kube.settled()
  await underCalls(kube, 'after', () => expectMembers(kube, 1))
})

it('forms no cluster without the size or without all pods, and admits no pod with another secret', async () => {
  const kube = await startKube()
  await kube.install({ ...values, rbac: { create: false } })
  await kube.until('the warning', async () => {
    const status = await kube.request('GET /v1/status', { to: kube.pod(0) }).catch(() => null)
    return status?.body.warnings?.some((text) => text.includes('get statefulsets/scale'))
  })
  kube.pending.add('quorate-2')
  await kube.lose(kube.pod(2))
  await kube.install(values)
  await kube.until('the reason', () => kube.log('quorate-0').includes('only once quorate-2 connect'))
  expect(kube.log('quorate-0')).not.toContain('cluster-formed')
  kube.pending.clear()
  await kube.settled()

  kube.secrets['quorate']['cluster-secret'] = 'another-secret-of-the-required-length'
  setReplicas(kube, 4)
  await kube.until('the refusal', () => kube.log('quorate-3').includes('wrong-secret'))
  await expectMembers(kube, 3)
  expect(kube.pod(3).isReady).toBe(false)
})

it('regains its quorum and its data by scaling back, if the API was down during a scale-down', async () => {
  const kube = await startCluster(3)
  await underCalls(kube, 'before', () => undefined)
  kube.api.isDown = true
  setReplicas(kube, 1)
  await kube.until('the pods to end', () => kube.pods.size === 1)
  expect(await kube.request('GET /v1/raft', { to: kube.pod(0) })).toHaveProperty('body.voters.length', 3)
  await scale(kube, 3)
  await underCalls(kube, 'after', () => undefined)
})

it('runs an added command in a sandbox with sandbox.enabled', async () => {
  const kube = await startKube()
  await kube.install({
    ...fixtures,
    extraVolumeMounts: [
      ...fixtures.extraVolumeMounts,
      { name: 'fixtures', mountPath: '/etc/quorate/public', readOnly: true },
    ],
    replicas: 1,
    sandbox: { enabled: true },
    config: { registry: { allowPaths: ['/opt/quorate', '/etc/quorate'] } },
  })
  await kube.settled()
  const body = {
    name: 'boxed',
    ...command('volume-server'),
    isolation: 'shared',
    sandbox: { read: ['/opt/quorate/fixtures', '/etc/quorate'] },
  }
  expect(await kube.request('POST /v1/servers', { body })).toMatchObject({ status: 201 })
  const code = "return [fs.existsSync('/etc/quorate/public/echo.mjs'), fs.existsSync('/etc/quorate/kubernetes/token')]"
  const { result } = await kube.until('the server', async () => {
    const answer = await kube.request('POST /v1/tools/boxed__read/call', { body: { arguments: { code } } })
    return answer.status === 200 && answer.body
  })
  expect(result.structuredContent.value).toEqual([true, false])
})

const releasedCharts = [
  { ...thirdRelease, canScale: false },
  { ...lastRelease, canScale: true },
]

it.each(releasedCharts)('upgrades the chart of $version, and restarts and scales it under calls', async (release) => {
  const { dir } = await releasedBuild(release)
  const kube = await startKube()
  kube.images['quorate:released'] = dir
  // The older chart has no extra volumes, so the server's code is an argument.
  const code = readFileSync('test/fixtures/volume-server.mjs', 'utf8')
  const notes = {
    command: 'node',
    args: ['--input-type=module', '-e', code.replaceAll('${', () => '$${')],
    sandbox: false,
    volume: true,
  }
  const released = { image: 'quorate:released', config: { mcpServers: { notes } } }
  await kube.install(released, path.join(dir, chart))
  await kube.settled()
  await kube.until('the server', () => hostOfNotes(kube))
  const fixed = () => ({ ...kube.statefulSet.spec, template: null })
  const before = fixed()

  const kubeconfig = path.join(kube.dir, 'kubeconfig')
  const { KUBERNETES_SERVICE_HOST: host, KUBERNETES_SERVICE_PORT: port } = kube.api.variables
  const cluster = {
    server: `https://${host}:${port}`,
    'certificate-authority': path.join(kube.dir, 'kubernetes/ca.pem'),
  }
  writeFileSync(
    kubeconfig,
    JSON.stringify({
      'current-context': 'test',
      clusters: [{ name: 'test', cluster }],
      users: [{ name: 'test', user: { token: 'operator' } }],
      contexts: [{ name: 'test', context: { cluster: 'test', user: 'test' } }],
    }),
  )
  const dryRun = ['template', 'quorate', chart, '--dry-run=server', '--kubeconfig', kubeconfig]
  const answer = await helm(dryRun, { replicas: 1 }).catch(String)
  expect(answer.includes('upgrade with replicas=3'), answer).toBe(!release.canScale)

  // The released nodes refuse a few calls as they stop, so only their data is checked across the upgrade.
  await underCalls(kube, 'before', () => undefined)
  if (release !== releasedCharts.at(-1)) {
    // Only the last release runs beside this one. This is what `kubectl scale --replicas=0` does.
    kube.statefulSet.spec.replicas = 0
    await kube.settled()
  }
  await kube.install({ ...released, image: 'quorate:local' })
  expect(fixed()).toEqual(before)
  kube.syncVolumes()
  await kube.settled()
  await underCalls(kube, 'rolling', async () => {
    await kube.install({ ...released, image: 'quorate:local', podAnnotations: { restarted: 'now' } })
    await kube.settled()
  })
  // The chart now renders. Helm then asks for schemas, which the stand-in does not have.
  expect(await helm(dryRun, { replicas: 1 }).catch(String)).not.toContain('cannot scale')
  await underCalls(kube, 'scale', async () => {
    await kube.install({ ...released, image: 'quorate:local', podAnnotations: { restarted: 'now' }, replicas: 1 })
    await kube.settled()
    await expectMembers(kube, 1)
  })
})
