/** What a node from `create` does when clients must reject its certificate. */
import { X509Certificate } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { afterAll, expect, it } from 'vitest'
import { waitFor } from '../../wait.ts'
import { CreatedCluster } from '../created-cluster.ts'

const secret = 'a-secret-from-the-environment-0123456789'
let nodeEnv: Record<string, string> = { QUORATE_CLUSTER_SECRET: secret }
const cluster = new CreatedCluster(() => ({ env: nodeEnv }))
afterAll(() => cluster.close())

const dayMs = 86_400_000
const leafStart = () => Date.parse(new X509Certificate(cluster.read('a', 'data/tls/node.pem')).validFrom)

async function untilVerdict(isWanted: (health) => boolean) {
  let said
  const isReached = async () => {
    said = await cluster.run(['status', '--json'])
    return said.stdout !== '' && isWanted(JSON.parse(said.stdout).verdict)
  }
  await waitFor(() => `the verdict: ${said?.stderr} ${said?.stdout}`, isReached, 90_000, 1000)
  return JSON.parse(said.stdout).verdict
}

it('a node from "create" renews a certificate from the future, and reports one that it cannot renew', async () => {
  // `create` uses the cluster secret of its environment, so the node can store secrets.
  await cluster.create('a')
  expect(cluster.read('a', 'secret')).toBe(`${secret}\n`)
  const entry = JSON.stringify({
    url: 'https://mcp.invalid',
    headers: { authorization: 'Bearer abc' },
    disabled: true,
  })
  expect(await cluster.run(['server', 'add', 'api', entry, '--no-wait'])).toMatchObject({ code: 0 })
  await untilVerdict(({ state }) => state === 'healthy')
  nodeEnv = {}

  // Renews a certificate that was made while the clock was ahead.
  await cluster.stop('a', 'SIGTERM')
  const shift = `${cluster.root}/ahead.cjs`
  writeFileSync(shift, `const { now } = Date; Date.now = () => now() + ${400 * dayMs}`)
  nodeEnv = { NODE_OPTIONS: `--require ${shift}` }
  await cluster.start('a')
  await waitFor('a certificate from the future', () => leafStart() > Date.now(), 90_000)
  await cluster.stop('a', 'SIGTERM')
  nodeEnv = {}
  await cluster.start('a')
  await untilVerdict(({ state }) => state === 'healthy')

  // Reports an advertised name that the CA may not certify.
  await cluster.stop('a', 'SIGTERM')
  const advertise = `advertise:\n  http: elsewhere.invalid:${await cluster.portOf('a')}\n`
  writeFileSync(cluster.at('a', 'cluster.yaml'), cluster.read('a', 'cluster.yaml') + advertise)
  await cluster.start('a')
  expect(await untilVerdict(({ problems }) => problems[0]?.advice.includes('cannot renew'))).toMatchObject({
    state: 'degraded',
    problems: [
      {
        message: expect.stringContaining('not valid for elsewhere.invalid'),
        advice: expect.stringContaining('put an IP address in advertise.http'),
      },
    ],
  })
})
