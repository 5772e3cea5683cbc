/**
 * Groups, the dashboard's sign-in and a removal, against Keycloak on loopback. It needs Java 17 or newer, and Maven to
 * fetch Keycloak.
 */
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { promisify } from 'node:util'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { freePorts } from '../../scripts/lib/free-ports.ts'
import { startLocalCluster } from '../../scripts/lib/local-cluster.ts'
import { apiKeysOf, keyOf, send, sendUntil } from '../e2e/security/principals.ts'
import { waitFor } from '../wait.ts'
import { act, button, card, expectText, open } from '../browser/browser.ts'

const version = '26.4.7'
const [audience, clientSecret, password] = ['https://quorate.test/mcp', 'planted-client-secret', 'planted-password']
const scratch = mkdtempSync(path.join(tmpdir(), 'quorate-keycloak-'))
let keycloak, origin, cluster, node

const mapper = (protocolMapper, config) => ({
  name: protocolMapper,
  protocol: 'openid-connect',
  protocolMapper,
  config: { 'access.token.claim': 'true', ...config },
})
const realm = {
  realm: 'main',
  enabled: true,
  groups: ['staff', 'operations', 'admin'].map((name) => ({ name })),
  users: [
    {
      username: 'ada',
      enabled: true,
      firstName: 'Ada',
      lastName: 'King',
      email: 'ada@example.org',
      groups: ['/staff', '/admin'],
      credentials: [{ type: 'password', value: password }],
    },
  ],
  clients: [
    {
      clientId: 'quorate',
      secret: clientSecret,
      redirectUris: ['*'],
      protocolMappers: [
        mapper('oidc-audience-mapper', { 'included.custom.audience': audience }),
        mapper('oidc-group-membership-mapper', { 'claim.name': 'groups', 'full.path': 'true' }),
      ],
    },
  ],
}

async function startKeycloak(): Promise<void> {
  const run = (program, ...args) => promisify(execFile)(program, args, { cwd: scratch })
  const artifact = `-Dartifact=org.keycloak:keycloak-quarkus-dist:${version}:tar.gz`
  await run('mvn', '-q', '-B', 'dependency:copy', artifact, '-DoutputDirectory=.')
  await run('tar', '-xzf', `keycloak-quarkus-dist-${version}.tar.gz`, '--strip-components=1')
  mkdirSync(path.join(scratch, 'data/import'), { recursive: true })
  writeFileSync(path.join(scratch, 'data/import/main-realm.json'), JSON.stringify(realm))
  const [port] = await freePorts(1)
  origin = `http://127.0.0.1:${port}`
  const env = {
    ...process.env,
    KC_BOOTSTRAP_ADMIN_USERNAME: 'root',
    KC_BOOTSTRAP_ADMIN_PASSWORD: password,
    JAVA_OPTS_APPEND: '-XX:TieredStopAtLevel=1',
  }
  const args = ['start-dev', '--import-realm', '--http-host=127.0.0.1', `--http-port=${port}`]
  keycloak = spawn(path.join(scratch, 'bin/kc.sh'), args, { env, detached: true })
  let output = ''
  for (const stream of [keycloak.stdout, keycloak.stderr]) stream.on('data', (chunk) => (output += chunk))
  await waitFor(
    () => `Keycloak to listen: ${output}`,
    () => output.includes('Listening on') || keycloak.exitCode !== null,
    600_000,
  )
  if (keycloak.exitCode !== null) throw new Error(output)
}

/** Changes Ada's groups through Keycloak's own API. */
async function moveAda(from: string, to: string): Promise<void> {
  const body = new URLSearchParams({ grant_type: 'password', client_id: 'admin-cli', username: 'root', password })
  const tokens = await (
    await fetch(`${origin}/realms/master/protocol/openid-connect/token`, { method: 'POST', body })
  ).json()
  const ask = (route, method = 'GET') =>
    fetch(`${origin}/admin/realms/main${route}`, {
      method,
      headers: { authorization: `Bearer ${tokens.access_token}` },
    })
  const idOf = async (route) => (await (await ask(route)).json())[0].id
  const user = await idOf('/users?username=ada')
  for (const [group, method] of [
    [from, 'DELETE'],
    [to, 'PUT'],
  ])
    expect((await ask(`/users/${user}/groups/${await idOf(`/groups?search=${group}`)}`, method)).status).toBe(204)
}

async function signIn() {
  const page = await open(node.url, undefined, [origin])
  await button(page, `Sign in with ${new URL(origin).host}`).click()
  await page.locator('#username').fill('ada')
  await page.locator('#password').fill(password)
  await page.locator('#kc-login').click()
  return page
}

beforeAll(async () => {
  await startKeycloak()
  const roleMap = { '/staff': ['viewer'], '/operations': ['operator'] }
  const auth = {
    apiKeys: apiKeysOf({ admin: 'admin' }),
    jwt: { issuer: `${origin}/realms/main`, audience, rolesClaim: 'groups', roleMap },
    login: { clientId: 'quorate', clientSecret, scopes: ['openid'] },
  }
  cluster = await startLocalCluster({ nodes: 1, config: { auth } })
  ;[node] = cluster.nodes
  await sendUntil(
    node,
    'admin',
    'GET /status',
    ({ warnings }) => warnings?.some((text) => text.includes('roleMap')) === false,
  )
}, 900_000)

afterAll(async () => {
  await cluster?.stop()
  if (keycloak?.exitCode === null) {
    process.kill(-keycloak.pid, 'SIGKILL')
    await once(keycloak, 'close')
  }
  rmSync(scratch, { recursive: true, force: true })
})

it('signs a user in with the roles of her groups, follows her move, and refuses her after her removal', async () => {
  await expectText((await signIn()).locator('.account'), '(viewer)')
  await moveAda('staff', 'operations')
  const hers = await signIn()
  await expectText(hers.locator('.account'), '(operator)')
  const { id, roles } = (await send(node, 'admin', 'GET /people/Ada%20King')).body
  expect(roles).toEqual(['operator'])

  const admin = await open(`${node.url}/#/people/${id}`, keyOf('admin'))
  await act(admin, 'Remove')
  await expectText(card(admin, 'Person'), /Ada King.*by key:admin/)
  await button(hers, `Sign in with ${new URL(origin).host}`).waitFor()
  await expectText((await signIn()).getByRole('alert'), 'has been removed')
  await act(admin, 'Readmit')
  await button(admin, 'Remove').waitFor()
  await expectText((await signIn()).locator('.account'), '(operator)')
})
