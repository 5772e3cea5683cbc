/** What the chart renders. pods.test.ts runs it. */
import { readFileSync } from 'node:fs'
import { expect, it } from 'vitest'
import { parse } from 'yaml'
import { chart, helm, objectsOf } from './helm.ts'

function parsed(text: string) {
  const objects = objectsOf(text)
  for (const { data } of Object.values(objects)) if (data) data['cluster.yaml'] = parse(data['cluster.yaml'])
  return objects
}

async function render(values: object) {
  const text = await helm(['template', 'edge', chart], values)
  const objects = parsed(text)
  const { template } = objects['StatefulSet/edge'].spec
  const config = objects['ConfigMap/edge'].data['cluster.yaml']
  return { text, objects, template, container: template.spec.containers[0], config }
}

const httpRoute = { enabled: true, host: 'gateway.example.org', parentRefs: [{ name: 'public', sectionName: 'https' }] }
const everything = {
  httpRoute,
  sandbox: { enabled: true },
  ingress: { enabled: true, host: 'mcp.example.org', className: 'nginx', tlsSecretName: 'public' },
  serviceMonitor: { enabled: true, labels: { release: 'monitoring' } },
  networkPolicy: { enabled: true, clients: [{ namespaceSelector: { matchLabels: { team: 'agents' } } }] },
}

it('passes lint, and renders the manifest with its defaults', async () => {
  for (const values of [{}, everything])
    expect(await helm(['lint', '--strict', chart], values)).toContain('0 chart(s) failed')
  const manifest = readFileSync('examples/deploy/kubernetes/quorate.yaml', 'utf8')
  expect(parsed(await helm(['template', 'quorate', chart, '--no-hooks']))).toEqual(parsed(manifest))
})

it("applies the values and the release's name", async () => {
  const given = {
    node: { drainTimeoutMs: 3_600_000 },
    mcpServers: { docs: { url: 'https://docs.example.org/mcp' } },
  }
  const { text, objects, config } = await render({
    ...everything,
    replicas: 5,
    config: given,
    extraHosts: ['mcp.internal'],
    storage: { className: 'ssd' },
    nodeSelector: { zone: 'a' },
    envFrom: [{ secretRef: { name: 'tokens' } }],
  })
  expect(config).toMatchObject({
    ...given,
    cluster: { bootstrapExpect: 5, join: [0, 1, 2, 3, 4].map((index) => `edge-${index}.edge-peers:6271`) },
    http: { allowedHosts: expect.arrayContaining(['edge-peers', 'mcp.internal']) },
  })
  expect(objects['StatefulSet/edge'].spec).toMatchObject({
    replicas: 5,
    serviceName: 'edge-peers',
    template: {
      spec: { terminationGracePeriodSeconds: 7440, nodeSelector: { zone: 'a' }, containers: [{ envFrom: [{}] }] },
    },
    volumeClaimTemplates: [{ spec: { storageClassName: 'ssd' } }],
  })
  expect(text).not.toMatch(/quorate-(?:peers|tls)|kubernetes.io\/name"?: ?"?quorate|\{ name: "?quorate/)
})

it('has one pod template for every size, so that scaling restarts no pod', async () => {
  const [one, seven] = await Promise.all([1, 7].map((replicas) => render({ ...everything, replicas })))
  expect(one.template).toEqual(seven.template)
})

it.each([
  ['registry.example.org:5000/quorate:1', 'registry.example.org:5000/quorate:1'],
  [{ tag: '0.4.0' }, 'quorate:0.4.0'],
  [{ repository: 'registry.example.org:5000/quorate', tag: '1' }, 'registry.example.org:5000/quorate:1'],
  [{ repository: 'team/quorate', tag: 20_261_226 }, 'team/quorate:20261226'],
])('takes the image %j', async (image, expected) => {
  expect((await render({ image })).container.image).toBe(expected)
})

it('passes the values for a pod on, without letting a label break the selector', async () => {
  const affinity = { podAntiAffinity: { requiredDuringSchedulingIgnoredDuringExecution: [{ topologyKey: 'zone' }] } }
  const { objects, template, container } = await render({
    image: { pullPolicy: 'Always' },
    serviceAccountName: 'mine',
    podLabels: { team: 'agents', 'app.kubernetes.io/name': 'other' },
    podAnnotations: { note: 'kept' },
    affinity,
    podSecurityContext: { runAsUser: null, fsGroup: 2000 },
    securityContext: { readOnlyRootFilesystem: false },
    extraEnv: [{ name: 'TZ', value: 'UTC' }],
  })
  expect(template.metadata).toEqual({
    labels: { team: 'agents', 'app.kubernetes.io/name': 'edge' },
    annotations: { note: 'kept' },
  })
  expect(template.spec).toMatchObject({ affinity, serviceAccountName: 'mine', securityContext: { fsGroup: 2000 } })
  expect(template.spec.securityContext).not.toHaveProperty('runAsUser')
  expect(container).toMatchObject({
    imagePullPolicy: 'Always',
    securityContext: { readOnlyRootFilesystem: false, allowPrivilegeEscalation: false },
    env: expect.arrayContaining([{ name: 'TZ', value: 'UTC' }]),
  })
  expect(objects['RoleBinding/edge'].subjects).toEqual([{ kind: 'ServiceAccount', name: 'mine' }])
  expect(Object.keys(objects)).not.toContain('ServiceAccount/edge')
})

it("checks the nodes' file beforehand, with their image and variables, in a pod that no Service selects", async () => {
  const { objects, template, container, config } = await render({
    ...everything,
    envFrom: [{ secretRef: { name: 'a' } }],
  })
  const job = objects['Job/edge-check']
  const { metadata, spec } = job.spec.template
  const env = container.env.map((each) => (each.name === 'POD_NAME' ? { name: each.name, value: 'edge-0' } : each))
  expect(job.metadata.annotations['helm.sh/hook']).toBe('pre-install,pre-upgrade')
  expect(objects['ConfigMap/edge-check'].data['cluster.yaml']).toEqual(config)
  expect(spec).toMatchObject({ hostUsers: false, securityContext: template.spec.securityContext })
  expect(spec.containers).toMatchObject([{ image: container.image, env, envFrom: container.envFrom }])
  expect(metadata.labels).not.toMatchObject(objects['Service/edge'].spec.selector)
  expect(Object.keys((await render({ configCheck: { enabled: false } })).objects)).not.toContain('Job/edge-check')
})

it('restarts the pods for a public URL, and probes the configured path', async () => {
  const http = { publicUrl: 'https://mcp.example.org', health: { path: '/alive' } }
  const { template, container } = await render({ config: { http } })
  expect(template.metadata.annotations).toHaveProperty(['checksum/hosts'])
  expect([container.startupProbe.httpGet.path, container.livenessProbe.httpGet.path]).toEqual(['/alive', '/alive'])
})

it('gives a sandbox what it needs, and no capability', async () => {
  const { template, container, config } = await render({ sandbox: { enabled: true } })
  const unconfined = { type: 'Unconfined' }
  expect(template.spec).toMatchObject({
    hostUsers: false,
    securityContext: { runAsNonRoot: true, seccompProfile: unconfined, appArmorProfile: unconfined },
  })
  expect(container.securityContext).toMatchObject({ procMount: 'Unmasked', capabilities: { drop: ['ALL'] } })
  expect(config.registry).toEqual({ allowCommands: 'sandboxed' })
})

it('renders the optional objects so that they refer to what exists', async () => {
  const { objects, template, config } = await render(everything)
  const { rules, tls } = objects['Ingress/edge'].spec
  expect(rules[0].http.paths[0].backend.service).toEqual({ name: 'edge', port: { name: 'https' } })
  expect(tls).toEqual([{ hosts: ['mcp.example.org'], secretName: 'public' }])
  expect(config.http.publicUrl).toBe('https://mcp.example.org')
  expect(template.metadata.annotations).toHaveProperty(['checksum/hosts'])
  expect(objects['ServiceMonitor/edge'].spec.selector.matchLabels).toEqual(
    objects['Service/edge-peers'].metadata.labels,
  )
  expect(objects['NetworkPolicy/edge'].spec.ingress).toEqual([
    {
      ports: [6270, 6271, 6272].map((port) => ({ port })),
      from: [{ podSelector: { matchLabels: template.metadata.labels } }],
    },
    { ports: [{ port: 6270 }], from: everything.networkPolicy.clients },
  ])
})

it('routes a Gateway to the pods over HTTPS, alone or beside an Ingress', async () => {
  const { objects, template, config } = await render({ httpRoute })
  const [{ name, port }] = objects['Service/edge'].spec.ports
  expect(objects['HTTPRoute/edge'].spec).toEqual({
    parentRefs: httpRoute.parentRefs,
    hostnames: [httpRoute.host],
    rules: [{ backendRefs: [{ name: 'edge', port }], timeouts: { request: '0s' } }],
  })
  expect(objects['BackendTLSPolicy/edge'].spec).toEqual({
    targetRefs: [{ group: '', kind: 'Service', name: 'edge', sectionName: name }],
    validation: { hostname: 'edge', caCertificateRefs: [{ group: '', kind: 'ConfigMap', name: 'edge-ca' }] },
  })
  expect(config.http.publicUrl).toBe('https://gateway.example.org')
  expect(template.metadata.annotations).toHaveProperty(['checksum/hosts'])
  expect((await render(everything)).config.http.allowedHosts).toContain(httpRoute.host)
})

it('renders the same without the defaults of newer values, as after "helm upgrade --reuse-values"', async () => {
  const newer = `extraEnv configCheck sandbox extraVolumes extraVolumeMounts serviceAccountName rbac podSecurityContext securityContext
    podLabels serviceAnnotations affinity ingress httpRoute serviceMonitor networkPolicy`
  const without = Object.fromEntries(newer.split(/\s+/).map((name) => [name, null]))
  expect((await render({ ...without, image: 'quorate:local' })).objects).toEqual((await render({})).objects)
})

it.each([
  [{ replica: 5 }, 'replica'],
  [{ config: { auth: { apiKeys: [] } } }, 'without authentication'],
  [{ config: { tls: { certFile: '' } } }, 'without a certificate'],
  [{ config: { listen: { http: '0.0.0.0:8080' } } }, 'config.listen.http must accept other pods on port 6270'],
  [{ config: { listen: { raft: '127.0.0.1:6272' } } }, 'config.listen.raft must accept'],
  [{ image: { tags: '1' } }, 'tags'],
  // As after --reuse-values, if the earlier image was one string.
  [{ image: { repository: null, tag: '1' } }, 'set image.repository'],
  [{ image: { repository: 'registry.example.org:5000/quorate:1' } }, 'repository'],
  [{ podAnnotations: { scrape: true } }, 'scrape'],
  [{ ingress: { enabled: true } }, 'needs ingress.host'],
  [{ httpRoute: { ...httpRoute, host: '' } }, 'needs httpRoute.host'],
  [{ httpRoute: { ...httpRoute, parentRefs: [] } }, 'needs httpRoute.parentRefs'],
])('refuses %j', async (values, message) => {
  await expect(render(values)).rejects.toThrow(message)
})
