/**
 * Gives the files of one credential to another: volumes, sandbox homes, and what was saved beside a package's code.
 * Stored accounts are rights at other services, so they never move. Each step may be interrupted and repeated.
 */
import pLimit from 'p-limit'
import { describeError, OperatingError } from '../../model/operating-error.ts'
import { keyNameOf, type RequestContext } from '../../model/identity/principal.ts'
import { partsOfRealm, realmOf } from '../../model/identity/realm.ts'
import type { OperationContext, View } from '../../operations/operation.ts'
import type { Authorizer } from '../security/access/authorizer.ts'
import type { PeopleDirectory } from '../security/people/directory.ts'
import { resolveName } from '../security/people/names.ts'
import type { FileMover, MovedFiles } from '../servers/user-file-inventory/file-mover.ts'
import type { Inventory } from '../servers/user-file-inventory/inventory.ts'
import { transferVolume, type VolumeTransferPorts } from '../servers/user-file-inventory/volume-transfer.ts'
import type { DataOwners } from './data-owners.ts'
import { leftBehind } from './move-report.ts'
import type { personTransfer } from './operations.ts'

export type TransferPorts = {
  readonly access: Authorizer
  readonly people: PeopleDirectory
  readonly owners: DataOwners
  readonly inventory: Inventory
  readonly mover: FileMover
  readonly volumes: VolumeTransferPorts
  /** Resolves once this node knows everyone who has made a request at a node that answers. */
  readonly gatherPeople: () => Promise<void>
}

type Input = View<typeof personTransfer.input>
type Result = View<typeof personTransfer.output>
type Pair = Omit<Result['transfers'][number], 'servers' | 'name'>

const volumesAtOnce = 4
const cautions = [
  'the files may hold logins and tokens that servers have saved, and the successor can use those',
  'stored accounts do not move; their owners connect them again',
]

export async function transferFiles(
  ports: TransferPorts,
  input: Input,
  { request }: OperationContext,
): Promise<Result> {
  const { access, people, owners, inventory, mover, volumes } = ports
  if (!access.isEnabled)
    throw new OperatingError('not-configured', 'authentication is off, so no files belong to a person')
  await ports.gatherPeople()
  const { pairs, skipped } = candidatesOf(ports, input, request)

  // The homes and layers of a credential that is gone only wait for their deletion. Its volumes have no time limit.
  const living = pairs.filter(({ fromOwner }) => !owners.isGone(fromOwner))
  const directories = await inventory.find({ owners: living.map(({ fromOwner }) => fromOwner) })
  const stored = inventory.usedUserVolumes()
  const serversByOwner = new Map<string | null, Set<string>>()
  for (const { owner, server } of [...stored, ...directories.found])
    serversByOwner.set(owner, (serversByOwner.get(owner) ?? new Set<string>()).add(server))
  const transfers = pairs.flatMap((pair) => {
    const servers = serversByOwner.get(pair.fromOwner)
    return servers === undefined ? [] : { ...pair, name: people.nameOf(pair.to), servers: [...servers].toSorted() }
  })
  if (input.issuer === undefined && transfers.length > 1) throw severalOwners(owners, transfers)

  const report = (
    moved: readonly MovedFiles[],
    silentNodes: readonly string[],
    notes: readonly string[] = [],
  ): Result => {
    const problems = leftBehind(moved, silentNodes, new Map(transfers.map(({ fromOwner, from }) => [fromOwner, from])))
    const warnings = [...(transfers.length > 0 ? cautions : []), ...problems, ...notes]
    return { transfers, skipped, isComplete: problems.length === 0, warnings }
  }
  if (input.dryRun === true || transfers.length === 0) return report([], directories.silentNodes)

  // Volumes come first, because an empty one would start with the older files of a home that has just arrived.
  const byOwner = new Map(transfers.map((each) => [each.fromOwner, each]))
  const movedVolumes = await pLimit(volumesAtOnce).map(stored, async ({ server, owner }): Promise<MovedFiles[]> => {
    const pair = byOwner.get(owner)
    if (pair === undefined) return []
    const problem = await transferVolume(volumes, { server, from: owner, to: pair.toOwner, principal: pair.to }).catch(
      describeError,
    )
    return [{ server, place: 'volume', owner, problem }]
  })
  const moving = living.filter(({ fromOwner }) => byOwner.has(fromOwner))
  const { found, silentNodes } = await mover.toUsers(moving.map(({ fromOwner, toOwner }) => [fromOwner, toOwner]))
  const successors = new Map(moving.map(({ toOwner, to }) => [toOwner, to]))
  const servers = [...new Set(found.map(({ server }) => server))]
  const unreached = await mover.leadToFiles({ servers, owners: [...successors.keys()] }, successors)
  return report([...movedVolumes.flat(), ...found], silentNodes, unreached)
}

function candidatesOf(
  ports: TransferPorts,
  { from, to, issuer, only }: Input,
  request: RequestContext,
): { pairs: Pair[]; skipped: string[] } {
  if (issuer !== undefined && (from ?? to) === undefined) return pairsOfIssuer(ports, issuer, only && new Set(only))
  if (from === undefined || to === undefined || (issuer ?? only) !== undefined)
    throw new OperatingError('bad-request', 'name either the person and the successor, or the earlier issuer')
  const { access, people, owners } = ports
  const known = owners.all()
  const names = { access, people: { ids: () => new Set(known.values()), nameOf: (id: string) => people.nameOf(id) } }
  const credentialsNamed = (field: string, given: string): [credential: string, id: string][] => {
    const id = known.has(given) ? null : resolveName(names, request, given)
    const found = [...known].filter(([key, each]) => key === given || each === id)
    // The name is not echoed, in case the user passed a secret.
    if (found.length === 0)
      throw new OperatingError('not-found', `${field}: nobody has this id or name; see "quorate person list"`)
    return found
  }
  const sources = credentialsNamed('from', from)
  const successors = credentialsNamed('to', to).filter(([key, id]) => owners.isPresent(key, id))
  const [successor] = successors
  if (successor === undefined)
    throw new OperatingError('conflict', 'to: the successor must be an active key, or a user who is not removed')
  if (successors.length > 1)
    throw new OperatingError(
      'conflict',
      `to: ${successor[1]} has several keys; remove the old one from the nodes' files first`,
    )
  const [toOwner, toId] = successor
  const pairs = sources.flatMap(([fromOwner, id]) =>
    fromOwner === toOwner ? [] : { from: id, to: toId, fromOwner, toOwner },
  )
  // An id from an earlier realm may name a stranger in this one, or nobody.
  const lastRealm = people.find(toId)?.issuer
  if (lastRealm && owners.credentialInRealm(toId, lastRealm) !== toOwner && pairs.some((pair) => pair.from !== toId))
    throw new OperatingError(
      'conflict',
      `to: ${toId} has made no request since the issuer's settings changed; ask them to sign in first`,
    )
  return { pairs, skipped: [] }
}

function pairsOfIssuer(
  { access, owners }: TransferPorts,
  issuer: string,
  only: ReadonlySet<string> | undefined,
): { pairs: Pair[]; skipped: string[] } {
  const policy = access.policies.current
  const { jwt } = policy
  if (jwt === null) throw new OperatingError('not-configured', 'the cluster has no issuer now; set auth.jwt first')
  const before = realmOf({ ...jwt, issuer })
  const now = realmOf(jwt)
  const earlier = owners.realms().filter((realm) => realm !== now && partsOfRealm(realm).issuer === issuer)
  const hadOtherClaim = earlier.length > 0 && !earlier.includes(before)
  if (hadOtherClaim || partsOfRealm(issuer).issuer !== issuer)
    throw new OperatingError(
      'conflict',
      'that issuer was used with another subjectClaim, so equal values are not the same people; run "quorate person transfer OLD NEW" for each',
    )
  if (before === now)
    throw new OperatingError('bad-request', 'issuer: this is the present issuer; name the earlier one')
  const ids = [...new Set(owners.all().values())]
    .filter((id) => id.startsWith('jwt:') && only?.has(id) !== false)
    .toSorted()
  const pairOf = (id: string): Pair => ({
    from: id,
    to: id,
    fromOwner: owners.credentialInRealm(id, before),
    toOwner: owners.credentialInRealm(id, now),
  })
  return {
    pairs: ids.filter((id) => !policy.isBarred(id)).map(pairOf),
    skipped: ids.filter((id) => policy.isBarred(id)),
  }
}

/** Two keys of one name, or one subject in two realms, may be two people. */
function severalOwners(owners: DataOwners, transfers: Result['transfers']): OperatingError {
  const choices = transfers.map(({ from, fromOwner, servers }) => {
    const realm =
      keyNameOf(from) === null
        ? owners.realms().find((each) => owners.credentialInRealm(from, each) === fromOwner)
        : undefined
    return `${fromOwner} (${realm ?? (owners.isPresent(fromOwner, from) ? 'active' : 'ended')}; ${servers.join(', ')})`
  })
  return new OperatingError(
    'conflict',
    `from: several credentials of this name have files; give one of these instead: ${choices.join(', ')}`,
  )
}
