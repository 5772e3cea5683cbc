/**
 * `${credential:NAME}` and `${personal:NAME}` in a server definition. They stay unexpanded until a node starts the
 * server, so neither a stored definition nor its validation ever holds a value. `$${` is a literal `${`.
 */
import type { ConfiguredServer } from './configured-server.ts'
import { OperatingError } from '../operating-error.ts'

export type CredentialKind = 'credential' | 'personal'

/** The credentials that a definition refers to, by kind. Names are sorted. */
export type CredentialUse = Readonly<Record<CredentialKind, readonly string[]>> & {
  /** `oauth.owner` is `principal`. */
  readonly hasPersonalLogin?: true
  /** `oauth.grant` is `token_exchange`. */
  readonly hasTokenExchange?: true
}

/** Whether each principal gets its own connection to the server. */
export function isPersonal(server: Pick<ConfiguredServer, 'credentials'> | undefined): boolean {
  const use = server?.credentials
  return (
    use !== undefined && (use.personal.length > 0 || use.hasPersonalLogin === true || use.hasTokenExchange === true)
  )
}

export const credentialNamePattern = /^[A-Za-z0-9][\w.-]{0,63}$/
export const credentialNameRule = '1 to 64 letters, digits or . _ -, starting with a letter or digit'

type Target = Pick<ConfiguredServer, 'link' | 'endpoints'>
type Place = 'args' | 'env' | 'headers' | 'url' | 'oauth' | 'certificate' | 'privateKey'

const referencePattern = /(\$?)\$\{(credential|personal):([\w.-]+)\}/g

export function referencesIn(text: string): { kind: CredentialKind; name: string }[] {
  return [...text.matchAll(referencePattern)].flatMap(({ 1: escape, 2: kind, 3: name = '' }) =>
    escape === '' ? [{ kind: kind as CredentialKind, name }] : [],
  )
}

/**
 * Adds `credentials` to a definition that has references or per-principal tokens. Any other definition only loses its
 * escapes.
 */
export function withCredentialUse(server: ConfiguredServer): ConfiguredServer {
  const found = { credential: new Set<string>(), personal: new Set<string>() }
  const plain = mapTexts(server, (text) => {
    for (const { kind, name } of referencesIn(text)) found[kind].add(name)
    return text.replaceAll(referencePattern, (reference) => reference.slice(1))
  })
  const oauth = server.link.kind === 'http' ? server.link.oauth : undefined
  const hasTokenExchange = oauth?.grant === 'token_exchange'
  const hasPersonalLogin = oauth?.owner === 'principal' && !hasTokenExchange
  if (found.credential.size + found.personal.size === 0 && !hasPersonalLogin && !hasTokenExchange)
    return { ...server, ...plain }
  const names = { credential: [...found.credential].sort(), personal: [...found.personal].sort() }
  return {
    ...server,
    credentials: {
      ...names,
      ...(hasPersonalLogin && { hasPersonalLogin }),
      ...(hasTokenExchange && { hasTokenExchange }),
    },
  }
}

/**
 * Replaces the references with the values in `server.secrets` and `personal`, in one pass, so that a value is never
 * read as a reference. A reference without a value stays. Throws `bad-request` if a value cannot stand where it is
 * used.
 */
export function withCredentialValues(server: ConfiguredServer, personal: Values = {}): ConfiguredServer {
  if (server.credentials === undefined) return server
  const values = { credential: server.secrets ?? {}, personal }
  const filled = mapTexts(server, (text, place) =>
    text.replaceAll(referencePattern, (reference, escape: string, kind: CredentialKind, name: string, at: number) => {
      if (escape !== '') return reference.slice(1)
      const value = Object.hasOwn(values[kind], name) ? values[kind][name] : undefined
      if (value === undefined) return reference
      const problem = placeProblem(value, place, kind === 'personal' && at === 0)
      if (problem === null && place === 'url' && server.api && !text.slice(0, at).includes('?')) return asPath(value)
      if (problem === null) return place === 'url' ? encodeURIComponent(value) : value
      const command = setCommand(kind, name)
      throw new OperatingError('bad-request', `credential "${name}" ${problem}; set it again with "${command}"`)
    }),
  )
  return { ...server, ...filled }
}

export function setCommand(kind: CredentialKind, name: string, server?: string): string {
  const flags = [...(kind === 'personal' ? [' --personal'] : []), ...(server ? [` --server ${server}`] : [])]
  return `quorate credential set ${name}${flags.join('')}`
}

/** The secret of a webhook may span several segments. Any other value with slashes stays one segment. */
function asPath(value: string): string {
  return /^[\w:@=-][\w:@=.-]*(?:\/[\w:@=-][\w:@=.-]*)*$/.test(value) ? value : encodeURIComponent(value)
}

type Values = Readonly<Record<string, string>>

/** `mayBeOption`: the value starts an argument, and comes from a user who does not control the command line. */
function placeProblem(value: string, place: Place, mayBeOption: boolean): string | null {
  if (place === 'headers' && /[^\t -~]/.test(value)) return 'is sent in a header, so it must be one line of ASCII'
  if (place === 'url' && /^\.{1,2}$/.test(value)) return 'is part of a URL, so it cannot be "." or ".."'
  if (place === 'certificate' && !value.includes('-----BEGIN CERTIFICATE-----'))
    return 'is used in tls, so it must be a PEM certificate'
  if (place === 'privateKey' && (!/-----BEGIN (?:\w+ )?PRIVATE KEY-----/.test(value) || /ENCRYPTED\s/.test(value)))
    return 'is used as tls.key, so it must be an unencrypted PEM private key'
  if (place === 'args' && mayBeOption && value.startsWith('-')) return 'is an argument, so it cannot start with "-"'
  return null
}

function mapTexts({ link, endpoints }: Target, change: (text: string, place: Place) => string): Target {
  const mapValues = (map: Values, place: Place): Values =>
    Object.fromEntries(Object.entries(map).map(([name, value]) => [name, change(value, place)]))
  if (link.kind === 'in-process') return { link, endpoints }
  if (link.kind === 'stdio') {
    const args = link.args.map((arg) => change(arg, 'args'))
    return { link: { ...link, args, env: mapValues(link.env, 'env') }, endpoints }
  }
  const { url, headers, oauth, tls } = link
  return {
    link: {
      ...link,
      url: change(url, 'url'),
      headers: mapValues(headers, 'headers'),
      ...(oauth?.clientSecret && { oauth: { ...oauth, clientSecret: change(oauth.clientSecret, 'oauth') } }),
      ...(tls && {
        tls: {
          ...tls,
          cert: tls.cert && change(tls.cert, 'certificate'),
          key: tls.key && change(tls.key, 'privateKey'),
          ca: tls.ca && change(tls.ca, 'certificate'),
        },
      }),
    },
    endpoints: endpoints.map((endpoint) => ({ ...endpoint, url: change(endpoint.url, 'url') })),
  }
}
