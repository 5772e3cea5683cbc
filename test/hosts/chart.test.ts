/** The packed chart against a real API server. No pod runs, so Helm waits for nothing and skips the hook. */
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { chart } from '../deploy/helm.ts'
import { startApiServer } from './api-server.ts'
import { shared } from './places.ts'
import { guide, newLaptop } from './shell.ts'

const laptop = newLaptop()
const { sh } = laptop
const validate = 'kubectl create --dry-run=server --validate=strict --warnings-as-errors'
const upgrade = (flags = ''): Promise<string> => sh(`helm upgrade quorate ${chart} --no-hooks --reuse-values ${flags}`)
let stop: (() => Promise<void>) | undefined

beforeAll(async () => {
  stop = await startApiServer(laptop)
  console.log(await sh('kubectl version; helm version --short'))
  await sh(`ln -s ${shared}/current/package/examples
    kubectl create namespace restricted
    kubectl label namespace restricted pod-security.kubernetes.io/warn=restricted`)
})
afterAll(() => stop?.())

it.each([
  ['restricted', 'replicas=3'],
  ['default', 'sandbox.enabled=true,networkPolicy.enabled=true,ingress.enabled=true,ingress.host=mcp.example.org'],
])('renders objects that the namespace %s accepts, with %s', async (namespace, values) => {
  const created = await sh(`helm template edge ${chart} --set ${values} | ${validate} --namespace ${namespace} -f -`)
  expect(created).toContain('statefulset.apps/edge created')
  expect(created).toContain('job.batch/edge-check created')
})

it('has a valid manifest', async () => {
  const created = await sh(`${validate} --namespace restricted -f examples/deploy/kubernetes/quorate.yaml`)
  expect(created).toContain('statefulset.apps/quorate created')
})

describe("an install of the last release's chart", () => {
  beforeAll(async () => {
    await sh(
      // No kubelet runs the chart's job.
      guide('kubectl create secret tls')
        .replace('--wait', '--no-hooks')
        .replace(chart, `${shared}/released/package/${chart}`),
    )
  })

  it('is upgraded, with the next steps and the way out for pods that are not ready', async () => {
    const notes = await upgrade()
    expect(notes).toContain('WARNING: No pod was ready')
    expect(notes).toContain('delete pods --selector app.kubernetes.io/name=quorate')
    expect(notes).toContain('Invitations work only inside Kubernetes')
    expect(notes).not.toContain('storage.size')
    expect(await sh(guide('kubectl expose').replace('--wait', '--no-hooks'))).toContain(
      'leads to https://mcp.example.org',
    )
  })

  it('accepts another storage size, and says what is left to do', async () => {
    expect(await upgrade('--set storage.size=20Gi')).toContain('storage.size is 20Gi, but the StatefulSet keeps 10Gi')
    // Orphaning its pods would need the garbage collector.
    await sh('kubectl delete statefulset quorate')
    expect(await upgrade()).not.toContain('WARNING')
    expect(await upgrade('--set storage.size=20480Mi')).not.toContain('storage.size')
    expect(await sh('kubectl get statefulset quorate --output yaml')).toContain('storage: 20Gi')
  })

  it('refuses another storage class before it changes anything', async () => {
    await expect(upgrade('--set storage.className=ssd,config.log.level=debug')).rejects.toThrow('cannot change from ""')
    expect(await sh('kubectl get configmap quorate --output yaml')).not.toContain('debug')
  })
})
