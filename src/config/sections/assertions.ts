/**
 * The `auth.authorizationServer.assertions` key. An identity assertion (ID-JAG) is a token in which an identity
 * provider says who a user is. A client can exchange it for the cluster's own token. This key says which clients may do
 * that, and which roles they get.
 */
import { z } from 'zod'
import { accessNamePattern } from '../../model/identity/principal.ts'
import { isEditableClaim } from '../../model/identity/realm.ts'
import { filled, optionalFlag, optionalText, requiredText, structure, textList } from '../keys.ts'
import type { Source } from '../source.ts'
import { secureUrl } from './secure-url.ts'

const scopesMax = 200
const roleNames = {
  expected: 'a list of role names, for example [client]',
  test: (value: string) => accessNamePattern.test(value),
}

const client = z.strictObject({
  id: requiredText({
    about: 'the client_id that assertions name',
    expected: 'a client ID of 1 to 512 printable ASCII characters',
    test: (value) => /^[ -~]{1,512}$/.test(value),
  }),
  secret: optionalText({ about: "the client's secret", expected: 'a secret that is not empty', test: Boolean }),
  jwksUrl: optionalText({ ...secureUrl, about: 'the public keys of a client that uses private_key_jwt' }),
  public: optionalFlag('the client has no credential, so its assertion is the only proof'),
})

const scopeMap = z
  .record(z.string().regex(/^[!#-[\]-~]{1,256}$/), textList({ ...roleNames, about: 'the roles of this scope' }))
  .refine((map) => Object.keys(map).length <= scopesMax)

const assertions = z.strictObject({
  clients: structure(z.array(client).max(1000).default([]), {
    about: 'the clients that may present assertions',
    expected: 'a list of at most 1000 entries {id, secret}, {id, jwksUrl} or {id, public: true}',
  }),
  roles: textList({ ...roleNames, about: "roles beside those that an assertion's claims yield" }),
  issuer: optionalText({ ...secureUrl, about: 'the iss claim of assertions; auth.jwt.issuer if omitted' }),
  subjectClaim: optionalText({
    ...filled,
    about: "the claim of an assertion that equals the subject of the user's access tokens; required with issuer",
  }),
  scopes: structure(scopeMap.optional(), {
    about: 'the roles that each scope of an assertion gives; once it is set, an assertion gives no other role',
    expected: `a map of at most ${scopesMax} scopes without spaces to lists of roles, for example {read: [reader]}`,
  }),
})

export const assertionsKey = structure(assertions.nullable().default(null), {
  about: 'accept identity assertions (ID-JAG)',
  expected: 'a map {clients, roles, issuer, subjectClaim, scopes}',
})

type Written = z.output<typeof assertions>

/** The form that the cluster replicates. */
export type AssertionSettings = {
  readonly clients: readonly string[]
  readonly roles: readonly string[]
  /** A hash of each client's secret, in the order of `clients`. It is empty for a client without one. */
  readonly sealed?: string
  readonly issuer?: string
  readonly subjectClaim?: string
  readonly scopes?: Readonly<Record<string, readonly string[]>>
  readonly publicClients?: readonly string[]
  readonly signingClients?: readonly { readonly id: string; readonly jwksUrl: string }[]
}

/** Leaves out the newer keys unless they are set, so that an unchanged file declares what it did before. */
export function declaredAssertions({ clients, roles, issuer, subjectClaim, scopes }: Written): AssertionSettings {
  const publicClients = clients.filter((each) => each.public).map(({ id }) => id)
  const signingClients = clients.flatMap(({ id, jwksUrl }) => (jwksUrl === null ? [] : [{ id, jwksUrl }]))
  return {
    clients: clients.map(({ id }) => id),
    roles,
    ...(issuer !== null && { issuer }),
    ...(subjectClaim !== null && { subjectClaim }),
    ...(scopes && { scopes }),
    ...(publicClients.length > 0 && { publicClients }),
    ...(signingClients.length > 0 && { signingClients }),
  }
}

export function checkAssertions(written: Written, source: Pick<Source, 'reject' | 'warn'>): void {
  const { clients, roles, issuer, subjectClaim, scopes } = written
  const path = ['auth', 'authorizationServer', 'assertions']
  if (clients.length === 0) source.reject([...path, 'clients'], 'expected at least one client {id, secret}')
  for (const [index, each] of clients.entries()) {
    const reject = (problem: string): void => source.reject([...path, 'clients', index], problem)
    const namesakes = clients.filter((other) => other !== each && other.id === each.id)
    if ([each.secret, each.jwksUrl, each.public].filter(Boolean).length !== 1)
      reject('set exactly one of secret, jwksUrl and public: true')
    else if (each.public && namesakes.some((other) => !other.public))
      reject('another entry gives this client a credential, which public: true would make optional; remove one')
    else if (each.jwksUrl !== null && namesakes.some((other) => other.jwksUrl !== null))
      reject('another entry gives this client a jwksUrl; publish all its keys at one URL')
  }
  if (issuer !== null && subjectClaim === null)
    source.reject(
      [...path, 'issuer'],
      "needs subjectClaim beside it: the claim of an assertion that equals the subject of the user's access tokens",
    )
  if (subjectClaim !== null && isEditableClaim(subjectClaim))
    source.reject(
      [...path, 'subjectClaim'],
      `a user who can change their ${subjectClaim} could become another person; choose a fixed claim, such as sub or oid`,
    )
  if (scopes !== undefined && roles.length > 0)
    source.warn([...path, 'roles'], 'is ignored, because only the roles under scopes apply; move them there')
}
