/**
 * Decides whether a change of a registered server's code breaks the trust rule (../trust.ts). "Code" means the parts of
 * its definition, or "entry", that decide what runs or where a request goes. New code could pass on any secret that the
 * server sees, so the caller must be entitled to those secrets. ../server-exposure.ts gathers the facts.
 */
import { partOf } from '../../../../model/server/server-keys.ts'
import { sameValue } from '../../../../std/same-value.ts'

export type Entry = Readonly<Record<string, unknown>>

/** Something that a server's code can see, and that the principal who asks for a change could not use directly. */
export type Secret = {
  readonly kind:
    | 'credential'
    | 'personal'
    | 'exchange'
    | 'forwarded'
    | 'login'
    | 'written'
    | 'upload'
    | 'checked'
    | 'fallback'
    | 'volume'
    | 'userVolumes'
    | 'file'
  readonly name: string
}

/** One definition, with the secrets that it sees and the principal could not use. */
export type Exposure = { readonly entry: Entry; readonly secrets: readonly Secret[] }

export type ServerFacts = {
  readonly next: Exposure
  /** Absent for a new server. */
  readonly current: Exposure | undefined
  /** Every version. `isRestorable`: credentials are bound to all of its code, or an admin wrote it. */
  readonly history: readonly (Exposure & { readonly isRestorable: boolean })[]
}

/**
 * The secret that forbids the change, or undefined. Keeping the code is always allowed. Returning to the code of a
 * restorable version is allowed if that gains no secret, and leaves a protected server protected. New code is allowed
 * only if it would see no secret, and the present code has none that protects it.
 */
export function forbiddingSecret({ next, current, history }: ServerFacts): Secret | undefined {
  if (current !== undefined && hasSameCode(current.entry, next.entry)) return undefined
  // Homes are kept apart by what their processes see, but all versions share one volume. Users' volumes are not in it.
  const withVolume = next.entry['volume'] ? history.filter(({ entry }) => entry['volume']) : []
  const onVolume = withVolume.flatMap(secretsOf).filter(({ kind }) => kind !== 'userVolumes')
  if (history.some(({ entry, isRestorable }) => isRestorable && hasSameCode(entry, next.entry))) {
    // Anyone could replace the code of a version without secrets, and so get the calls of this one's users.
    const dropped = protectingSecret(next) === undefined ? current && protectingSecret(current) : undefined
    if (dropped !== undefined) return dropped
    // A credential that was taken away must not return.
    const isTaken = (secret: Secret): boolean => !current?.secrets.some((each) => sameValue(each, secret))
    const regained = next.secrets.find((each) => ['credential', 'personal'].includes(each.kind) && isTaken(each))
    if (regained !== undefined) return regained
    // An earlier version gets back only what it was given then.
    const isSeenAnyway = (secret: Secret): boolean => next.secrets.some((each) => sameValue(each, secret))
    return next.secrets.find(({ kind }) => !restorable.has(kind)) ?? onVolume.find((each) => !isSeenAnyway(each))
  }
  return next.secrets[0] ?? (current && protectingSecret(current)) ?? onVolume[0]
}

/** The secret that forbids even new code which would not see it. */
export function protectingSecret({ entry, secrets }: Exposure): Secret | undefined {
  // A value that is written in the entry may be dropped or replaced, because only a stored credential is meant to
  // outlast an update. An upload in a sandbox may not: it has no home of its own, so code that replaced it could take
  // over its next process after a rollback.
  const mayDrop = ({ kind }: Secret): boolean => kind === 'written' || (kind === 'upload' && !entry['sandbox'])
  return secrets.find((each) => !mayDrop(each))
}

/** The parts of an entry that decide what runs, or where a request goes. */
export function codeOf(entry: Entry): Entry {
  const parts = Object.entries(partOf(entry, ({ trust }) => trust === 'code'))
  return Object.fromEntries(parts.filter(([, value]) => (value ?? false) !== false))
}

export function hasSameCode(a: Entry, b: Entry): boolean {
  return sameValue(codeOf(a), codeOf(b))
}

/** The principals that first wrote each distinct code in a history, which is oldest first. */
export function authorsOf<By>(history: readonly { readonly entry: Entry; readonly by: By }[]): By[] {
  return history.flatMap(({ entry, by }, at) =>
    history.slice(0, at).some((earlier) => hasSameCode(earlier.entry, entry)) ? [] : [by],
  )
}

export function describeRefusal(server: string, { kind, name }: Secret): string {
  const anew =
    'under a new command, environment, sandbox, roots, package, volume, fallback, URL, API or TLS settings, publicValues, headers or health check path'
  const reasons: Record<Secret['kind'], string> = {
    credential: `has or would receive credential "${name}" ${anew}; only an admin or the principal that set the credential can make this change`,
    personal: `has or would receive its users' credential "${name}" ${anew}; only an admin can make this change`,
    exchange: `would receive tokens in its callers' names; only an admin can set up token exchange, or change its URL, headers or oauth`,
    forwarded: `has or would receive its callers' header "${name}", which may hold a credential; only an admin can make this change`,
    login: `would send the token of a stored login to a new health check path; log out first, or ask an admin`,
    written: `holds a secret in ${name} that new code could read; make the change in an update that repeats or removes the value, or ask an admin`,
    checked: `sees the calls that policy "${name}" checks; only an admin can add it or change what it runs`,
    upload: `has or would get the files of upload ${name.slice(0, 12)}, which another principal sent; only an admin or a principal that has uploaded the same files can add it or change what it runs`,
    fallback: `gets the calls of server "${name}" as its fallback; only a principal that may change what "${name}" runs can add it or change what it runs`,
    userVolumes: `has or would get its users' volumes ${anew}; only an admin can make this change`,
    file: 'is defined in a file, and may see secrets; only an admin can make this change',
    volume: `would take over the stored volume of an earlier server of that name, which may hold secrets; ask an admin to make this change or to delete the volume, or choose another name`,
  }
  return `server "${server}" ${reasons[kind]}`
}

/** `action` completes "only an admin can". */
export function describeWidening(server: string, { kind, name }: Secret, action: string): string {
  const causes: Record<Secret['kind'], string> = {
    credential: `has credential "${name}"`,
    personal: `has its users' credential "${name}"`,
    exchange: "gets tokens in its callers' names",
    forwarded: `gets its callers' header "${name}"`,
    login: 'has a stored login',
    written: `holds a secret in ${name}`,
    checked: `sees the calls that policy "${name}" checks`,
    upload: 'runs files that another principal sent',
    fallback: `gets the calls of server "${name}" as its fallback`,
    volume: 'has the volume of an earlier server',
    userVolumes: "has its users' volumes",
    file: 'is defined in a file, and may see secrets',
  }
  const who = kind === 'credential' ? 'an admin or the principal that set the credential' : 'an admin'
  return `server "${server}" ${causes[kind]}, so only ${who} can ${action}`
}

const secretsOf = ({ secrets }: Exposure): readonly Secret[] => secrets

/** These are bound to a definition, so an earlier one cannot get more than it had. */
const restorable: ReadonlySet<Secret['kind']> = new Set(['credential', 'personal', 'written', 'upload'])
