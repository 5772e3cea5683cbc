/** Runs only where `helm` is installed. deploy-examples.test.ts runs the manifest that the chart must equal. */
import { execFileSync, spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { describe, expect, it } from 'vitest'
import { parse, parseAllDocuments } from 'yaml'

const chart = 'examples/deploy/helm/quorate'
const helm = (args, values = {}) =>
  execFileSync('helm', [...args, '--values', '-'], { input: JSON.stringify(values), encoding: 'utf8', stdio: 'pipe' })

function objectsOf(text) {
  const objects = parseAllDocuments(text).map((each) => each.toJS())
  for (const { data } of objects) if (data) data['cluster.yaml'] = parse(data['cluster.yaml'])
  return Object.fromEntries(objects.map((object) => [`${object.kind}/${object.metadata.name}`, object]))
}

describe.runIf(spawnSync('helm', ['version']).status === 0)('the Helm chart', () => {
  it('passes lint, and renders the manifest with its defaults', () => {
    expect(helm(['lint', '--strict', chart])).toContain('0 chart(s) failed')
    const manifest = readFileSync('examples/deploy/kubernetes/quorate.yaml', 'utf8')
    expect(objectsOf(helm(['template', 'quorate', chart]))).toEqual(objectsOf(manifest))
  })

  it("applies the values and the release's name", () => {
    const config = {
      node: { drainTimeoutMs: 3_600_000 },
      mcpServers: { docs: { url: 'https://docs.example.org/mcp' } },
    }
    const values = {
      replicas: 5,
      config,
      extraHosts: ['mcp.example.org'],
      storage: { className: 'ssd' },
      nodeSelector: { zone: 'a' },
    }
    const text = helm(['template', 'edge', chart], { ...values, envFrom: [{ secretRef: { name: 'tokens' } }] })
    const objects = objectsOf(text)
    expect(objects['ConfigMap/edge'].data['cluster.yaml']).toMatchObject({
      ...config,
      cluster: { bootstrapExpect: 5, join: [0, 1, 2, 3, 4].map((index) => `edge-${index}.edge-peers:6271`) },
      http: { allowedHosts: expect.arrayContaining(['edge-peers', 'mcp.example.org']) },
    })
    expect(objects['StatefulSet/edge'].spec).toMatchObject({
      replicas: 5,
      serviceName: 'edge-peers',
      template: {
        spec: { terminationGracePeriodSeconds: 3620, nodeSelector: { zone: 'a' }, containers: [{ envFrom: [{}] }] },
      },
      volumeClaimTemplates: [{ spec: { storageClassName: 'ssd' } }],
    })
    expect(text).not.toMatch(/quorate-(?:peers|tls)|kubernetes.io\/name: quorate|\{ name: "?quorate/)
  })

  it('refuses a mistyped value', () => {
    expect(() => helm(['template', 'quorate', chart], { replica: 5 })).toThrow('replica')
  })
})
