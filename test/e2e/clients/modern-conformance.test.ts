import { afterAll, beforeAll, expect, it } from 'vitest'
import { startLocalCluster, type LocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { modernSuite, runOfficialSuite } from '../../mcp-conformance/official-suite.ts'
import { fixturePath, startFixture, type FixtureProcess } from '../../fixtures/fixture-process.ts'
import { waitFor } from '../../wait.ts'
import { modernRequest } from '../modern-client.ts'

let fixture: FixtureProcess
let cluster: LocalCluster
const urlOf = (server: string) => `${cluster.node('n1').mcpUrl}/${server}`

beforeAll(async () => {
  fixture = await startFixture('modern-conformance', 'http')
  const placement = { where: { node: 'n2' } }
  cluster = await startLocalCluster({
    nodes: 2,
    servers: {
      http: { url: `http://127.0.0.1:${fixture.port}/mcp`, placement },
      stdio: { command: process.execPath, args: [fixturePath('modern-conformance'), 'stdio'], placement },
    },
  })
  for (const server of ['http', 'stdio'])
    await waitFor(server, async () => (await modernRequest(urlOf(server), 'tools/list')).result?.tools.length > 0)
})

afterAll(async () => {
  await cluster.stop()
  await fixture.stop()
})

it('passes the requirements of 2026-07-28 through n1 for an HTTP and a stdio server on n2', async () => {
  for (const findings of await Promise.all(
    ['http', 'stdio'].map((server) => runOfficialSuite(modernSuite, urlOf(server))),
  )) {
    expect(findings.wrong).toEqual([])
    expect(findings.scenarios).toHaveLength(modernSuite.scenarios)
  }
}, 120_000)

it('passes cache hints and unknown Mcp-Param headers through', async () => {
  const read = await modernRequest(urlOf('http'), 'resources/read', { uri: 'test://static-text' })
  expect(read.result).toMatchObject({ ttlMs: 5000, cacheScope: 'public' })
  const headers = { 'mcp-param-region': 'eu', 'mcp-param-other': 'x' }
  const { result } = await modernRequest(
    cluster.node('n1').mcpUrl,
    'tools/call',
    { name: 'http__test_header', arguments: { region: 'eu' } },
    { headers },
  )
  expect(JSON.parse(result.content[0].text)).toMatchObject({ ...headers, 'mcp-name': 'test_header' })
})
