/**
 * A cluster with an issuer. A signature check would leave virtual time, so the nodes take the claims of any token on
 * trust.
 */
import { onTestFinished, vi } from 'vitest'
import { adminKey, SignerKeys, simulate } from '../world/cluster.ts'
import { publicUrl } from './oauth-client.ts'

export const jwt = {
  issuer: 'https://id.example.org',
  audience: 'quorate',
  rolesClaim: 'groups',
  roleMap: { platform: ['admin'], ops: ['operator'], staff: ['client'] },
}
export const apiKeys = [{ name: 'admin', key: adminKey, roles: ['admin'] }]

export function tokenFor(sub: string, groups: string[] | undefined, claims = {}): string {
  return `e30.${Buffer.from(JSON.stringify({ sub, groups, exp: 4e9, ...claims })).toString('base64url')}.x`
}

/** The server `desk` is shared, and `mail` needs each user's own token. `calls` gets what reaches them. */
export function play({ auth = {}, config = {}, onCall = (_received) => {}, ...options }, scenario) {
  const verify = vi.spyOn(SignerKeys.prototype, 'claimsOf').mockImplementation(async (text) => ({
    aud: jwt.audience,
    ...JSON.parse(Buffer.from(text.split('.')[1], 'base64url').toString()),
  }))
  onTestFinished(() => verify.mockRestore())
  const calls = []
  const script = (process) => {
    const record = (input, _, { call }) => {
      onCall({ input, call, process })
      calls.push(input.text)
      return process.link.env?.TOKEN ?? 'noted'
    }
    return { tools: { note: record, pay: record } }
  }
  const whole = {
    auth: { apiKeys, jwt, authorizationServer: true, ...auth },
    http: { publicUrl },
    policies: [{ name: 'ask', tools: ['desk__pay'], approval: {} }],
    ...config,
  }
  return simulate({ nodes: 1, ...options, config: whole, scripts: { script } }, async (cluster) => {
    await cluster.admin('POST /servers', { name: 'desk', command: 'script', isolation: 'shared' })
    await cluster.admin('POST /servers', { name: 'mail', command: 'script', env: { TOKEN: '${personal:token}' } })
    await cluster.serverWhen('desk', ({ isServing }) => isServing)
    return scenario(cluster, calls)
  })
}

export const note = (text, more = {}) => ({ tool: 'desk__note', arguments: { text, ...more } })
