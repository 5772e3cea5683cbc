/** The official suites of both eras, through n1 for an HTTP and a stdio server on n2. */
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { startLocalCluster, type LocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { fixturePath, startFixture, type FixtureProcess } from '../../fixtures/fixture-process.ts'
import { modernSuite, officialSuites, runOfficialSuite } from '../../mcp-conformance/official-suite.ts'
import { waitFor } from '../../wait.ts'
import { modernRequest } from '../modern-client.ts'

let legacy: FixtureProcess
let modern: FixtureProcess
let cluster: LocalCluster
const urlOf = (server: string) => `${cluster.node('n1').mcpUrl}/${server}`

beforeAll(async () => {
  ;[legacy, modern] = await Promise.all([
    startFixture('conformance', 'http'),
    startFixture('modern-conformance', 'http'),
  ])
  const placement = { where: { node: 'n2' } }
  const http = ({ port }: FixtureProcess) => ({ url: `http://127.0.0.1:${port}/mcp`, placement })
  const stdio = (name: string) => ({ command: process.execPath, args: [fixturePath(name), 'stdio'], placement })
  const servers = {
    'legacy-http': http(legacy),
    'legacy-stdio': stdio('conformance'),
    'modern-http': http(modern),
    'modern-stdio': stdio('modern-conformance'),
  }
  cluster = await startLocalCluster({ nodes: 2, servers })
  for (const server of Object.keys(servers))
    await waitFor(server, async () => (await modernRequest(urlOf(server), 'tools/list')).result?.tools.length > 0)
})

afterAll(async () => {
  await cluster?.stop()
  await Promise.all([legacy?.stop(), modern?.stop()])
})

describe.each(['http', 'stdio'])('a server over %s', (transport) => {
  it.each(officialSuites.map((suite) => [suite.name, suite] as const))('passes %s', async (_name, suite) => {
    const findings = await runOfficialSuite(suite, urlOf(`legacy-${transport}`))
    // A call that takes over 0.5 s, as a process start can, is answered as a stream. The suite then expects a retry
    // field, which is due only before a stream is closed early.
    expect(findings.wrong.filter((each) => !each.includes('server-sse-retry-field: WARNING'))).toEqual([])
    expect(findings.scenarios).toHaveLength(suite.scenarios)
  })

  it(`passes ${modernSuite.name}`, async () => {
    const findings = await runOfficialSuite(modernSuite, urlOf(`modern-${transport}`))
    expect(findings.wrong).toEqual([])
    expect(findings.scenarios).toHaveLength(modernSuite.scenarios)
  })
})

it('passes cache hints and unknown Mcp-Param headers through', async () => {
  const read = await modernRequest(urlOf('modern-http'), 'resources/read', { uri: 'test://static-text' })
  expect(read.result).toMatchObject({ ttlMs: 5000, cacheScope: 'public' })
  const headers = { 'mcp-param-region': 'eu', 'mcp-param-other': 'x' }
  const { result } = await modernRequest(
    cluster.node('n1').mcpUrl,
    'tools/call',
    { name: 'modern-http__test_header', arguments: { region: 'eu' } },
    { headers },
  )
  expect(JSON.parse(result.content[0].text)).toMatchObject({ ...headers, 'mcp-name': 'test_header' })
})
