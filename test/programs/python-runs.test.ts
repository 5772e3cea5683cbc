import { execFile } from 'node:child_process'
import { readFileSync } from 'node:fs'
import path from 'node:path'
import { promisify } from 'node:util'
import { expect, it, onTestFinished } from 'vitest'
import { parse } from 'yaml'
import { startLocalCluster } from '../../scripts/lib/local-cluster.ts'
import { repositoryRoot } from '../../scripts/lib/node-process.ts'
import { apiKeysOf, keyOf, send } from '../e2e/security/principals.ts'
import { captures } from '../markdown.ts'

const page = readFileSync(path.join(repositoryRoot, 'docs/reference/workflows/runs.md'), 'utf8')
const example = (language) => captures(page, new RegExp(`\`\`\`${language}\n(.*?)\`\`\``, 'gs'))[0]

it("follows a run with the manual's Python program, also a second time", async () => {
  const apiKeys = apiKeysOf({ operator: 'operator', client: 'client' })
  const cluster = await startLocalCluster({ nodes: 1, config: { auth: { apiKeys } } })
  onTestFinished(() => cluster.stop())
  const [node] = cluster.nodes
  expect(await send(node, 'operator', 'PUT /workflows/order', parse(example('yaml')))).toMatchObject({ status: 200 })
  const env = { ...process.env, no_proxy: '*', QUORATE_URL: node.url, QUORATE_API_KEY: keyOf('client') }
  const follow = async () => (await promisify(execFile)('python3', ['-c', example('python')], { env })).stdout
  expect([await follow(), await follow()]).toEqual(['succeeded paid 40\n', 'succeeded paid 40\n'])
})
