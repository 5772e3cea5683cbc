/**
 * A change can cut users off from their stored files and accounts: if their server is removed, if its new version looks
 * elsewhere, or if their identity changes. This file finds such data, which it calls stranded, and writes the warnings.
 */
import { credentialKey } from '../../../model/identity/caller.ts'
import { partsOfRealm, realmOf, type RealmSettings } from '../../../model/identity/realm.ts'
import { unusedFilesText } from '../../../model/server/volume.ts'
import { shortList } from '../../../std/text/short-list.ts'
import type { Consequence } from '../operations.ts'
import { counted } from '../../../std/text/plural.ts'
import type { Situation, Stored } from './situation.ts'

type Cause = 'removal' | 'version' | 'identity'

/** The end of an API key is left out: `security/holdings/` lists what that deletes. */
export function whyUnreachable({ servers, access }: Pick<Situation, 'servers' | 'access'>, stored: Stored): Cause[] {
  const { server, user } = stored
  const causes: Cause[] = []
  if (server !== null && !servers.has(server)) causes.push('removal')
  if (server !== null && servers.get(server)?.finds?.(stored) === false) causes.push('version')
  if (user?.principal?.startsWith('jwt:') && !access.hasCredentialEnded(user.key)) {
    const person = access.jwt && access.admit({ id: user.principal, roles: [], issuer: realmOf(access.jwt) })
    if (person === null || credentialKey(person) !== user.key) causes.push('identity')
  }
  return causes
}

export type Wording = { readonly showsPeople: boolean }

type Loss = {
  readonly cause: Cause
  readonly place: Stored['place']
  readonly server: string | null
  readonly items: Stored[]
}
type Change = { readonly before: Situation; readonly after: Situation }

/** One consequence for each server, kind of place and cause. */
export function strandedBy(change: Change, stored: readonly Stored[], wording: Wording): Consequence[] {
  const losses = new Map<string, Loss>()
  for (const item of stored.filter((each) => whyUnreachable(change.before, each).length === 0))
    for (const cause of whyUnreachable(change.after, item)) {
      const isWhole = cause === 'identity'
      const server = isWhole && isAccount(item) ? null : item.server
      const key = JSON.stringify([cause, server, isWhole || item.place, item.user === null])
      const loss = losses.get(key) ?? { cause, server, place: item.place, items: [] }
      loss.items.push(item)
      losses.set(key, loss)
    }
  return Array.from(losses.values(), (loss) => {
    const { whose, ...people } = ownersOf(loss.items, wording.showsPeople)
    const text = loss.cause === 'identity' ? identityText(loss, whose, change) : serverText(loss, whose, change)
    return { kind: isAccount(loss) ? 'accounts' : 'files', name: loss.server, ...people, text }
  })
}

/** `volumes` belong to users whom no token names any more. */
export function strandedVolumes(volumes: readonly Stored[], showsPeople: boolean): Consequence[] {
  if (volumes.length === 0) return []
  const { whose, ...people } = ownersOf(volumes, showsPeople)
  const advice = 'carry them over with "quorate person transfer", or delete them with "quorate server volume delete"'
  return [
    {
      kind: 'files',
      name: null,
      ...people,
      text: `the volumes of ${whose} belong to an earlier issuer or subject claim, so nobody reaches them; ${advice}`,
    },
  ]
}

export const subjectClaimOf = (jwt: RealmSettings): string => partsOfRealm(realmOf(jwt)).subjectClaim

const isAccount = ({ place }: Pick<Stored, 'place'>): boolean => place === 'login' || place === 'credential'

function ownersOf(
  items: readonly Stored[],
  showsPeople: boolean,
): Pick<Consequence, 'count' | 'users'> & { whose: string } {
  const owners = new Map(items.flatMap(({ user }) => (user === null ? [] : [[user.key, user.principal] as const])))
  const count = owners.size
  if (count === 0) return { whose: 'all users' }
  const whose = counted(count, 'user')
  const users = showsPeople ? [...new Set(owners.values())].filter((id) => id !== null).toSorted() : []
  return users.length === 0 ? { whose, count } : { whose: `${whose} (${shortList(users, 5)})`, count, users }
}

const placeTexts = { volume: 'in volumes', home: 'in sandbox homes', layer: "beside the package's code" } as const

function serverText({ cause, place, server, items }: Loss, whose: string, { after }: Change): string {
  const what =
    place === 'login' || place === 'credential'
      ? `the logins of ${whose}`
      : `the files of ${whose} ${placeTexts[place]}`
  if (cause === 'version') {
    if (place === 'login') return `this version of server ${server} does not use ${what}; they must sign in again`
    const facts = after.servers.get(server ?? '')
    const limits = items.find((each) => each.limits !== undefined)?.limits
    const version = limits && facts?.versionStartedWith?.(limits.startedWith)
    const text = unusedFilesText(server ?? '', what, place === 'layer' && facts?.changesCopyLater === true, version)
    return limits && facts?.mayStore?.(limits) ? `only if its code cannot run from its volume, ${text}` : text
  }
  const lead = `removing server ${server}`
  const users = items.some(({ user }) => user !== null) ? " --user '*'" : ''
  if (place === 'volume')
    return `${lead} leaves ${what} unreachable; for 7 days, an admin can undo that with "quorate server restore ${server}"; the cluster keeps them for the next server of that name, until "quorate server volume delete ${server}${users}"`
  return `${lead} leaves ${what} unreachable; for 7 days, an admin can bring them back with "quorate server restore ${server}"`
}

function identityText(loss: Loss, whose: string, { before, after }: Change): string {
  const old = before.access.jwt
  const next = after.access.jwt
  const what = isAccount(loss) ? `the stored accounts of ${whose}` : `the files of ${whose} on server ${loss.server}`
  if (next === null) return `without auth.jwt, ${what} are unreachable until the issuer returns`
  const hasSameClaim = old !== null && subjectClaimOf(old) === subjectClaimOf(next)
  const lead = `with the new ${hasSameClaim ? 'issuer' : 'subject claim'}, ${what} are unreachable`
  if (isAccount(loss)) return `${lead}; accounts never move, so their owners must connect them again`
  return `${lead}; carry them over with "quorate person transfer ${hasSameClaim ? `--issuer ${old?.issuer}` : 'OLD NEW'}"`
}
