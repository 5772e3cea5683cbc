/** The ways in which rights end. What each spares is in "The bounds of a run" of docs/reference/security/roles.md. */
import { tokenFor } from '../security/company.ts'
import { grantTo } from '../sign-in.ts'
import { everything, type Office } from './office.ts'
import { storedRuns, streams, ways, type Person } from './ways.ts'

export type Ending = {
  readonly holders: readonly Person['holds'][]
  /** Without it, the credential expires. */
  readonly end?: (office: Office, person: Person) => Promise<unknown>
  readonly spares?: string[]
}

const revoke: Ending['end'] = (office, { who }) => office.insist(`DELETE /keys/${who}`)
const leak: Ending['end'] = (office, { who }) =>
  office.insist(`POST /keys/${who}/rotate`, { overlapMs: 0, endGrants: true })

export const endings: Record<string, Ending> = {
  revoked: { holders: ['key', 'grant'], end: revoke },
  expired: { holders: ['key', 'grant'] },
  lapsed: { holders: ['token'], spares: Object.keys(ways).filter((way) => !streams.includes(way)) },
  removed: {
    holders: ['key', 'grant', 'token'],
    end: (office, { who, holds }) => office.insist(`DELETE /people/${holds === 'token' ? 'jwt' : 'key'}:${who}`),
  },
  demoted: {
    holders: ['key', 'grant'],
    end: (office, { who }) => office.insist(`PATCH /keys/${who}`, { roles: ['idle'] }),
  },
  narrowed: { holders: ['key', 'grant'], end: (office, { who }) => setRole(office, who, idle) },
  leaked: { holders: ['key'], end: leak, spares: storedRuns },
  rotated: { holders: ['grant'], end: leak },
  withdrawn: {
    holders: ['grant'],
    async end(office, { who }) {
      const { grants } = await office.insist('GET /grants')
      await office.insist(`DELETE /grants/${grants.find(({ principal }) => principal === `key:${who}`).id}`)
    },
  },
  replaced: {
    holders: ['key'],
    spares: storedRuns,
    async end(office, person) {
      await revoke(office, person)
      // A fresh key would be another principal, which `revoked` covers.
      await office.insist('POST /keys', { name: person.who, roles: [person.who], fresh: false })
    },
  },
}

const idle = { tools: ['desk__note'] }

function setRole(office: Office, name: string, role: object): Promise<unknown> {
  office.roles[name] = role
  return office.insist('PUT /settings/auth.roles', { ...office.roles, idle })
}

/** A key gets a role of its own. */
export async function hire(office: Office, who: string, holds: Person['holds'], lifeMs?: number) {
  const { cluster } = office
  if (holds === 'token') {
    const exp = Math.ceil((cluster.time.wall + (lifeMs ?? 3_600_000)) / 1000)
    return { who, holds, secret: tokenFor(who, ['ops'], { exp }), expiresAt: exp * 1000 }
  }
  await setRole(office, who, everything)
  const { key, expiresAt } = await office.insist('POST /keys', { name: who, roles: [who], expiresInMs: lifeMs })
  const signIn = () => grantTo({ cluster, entrance: () => cluster.next() }, key, '/mcp')
  return { who, holds, expiresAt, secret: holds === 'key' ? key : await cluster.waitFor('a grant', signIn) }
}
