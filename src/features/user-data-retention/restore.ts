/**
 * Undoes the removal of a server. If its name is free, one log entry registers it again, and it finds its files in
 * place. If the name was added again, the files move to the present server, unless that would let somebody's code see
 * files or secrets that it could not see before.
 */
import { callerKeys, nameOf, nameOfAuthor } from '../../model/identity/caller.ts'
import { OperatingError } from '../../model/operating-error.ts'
import { systemContext, type RequestContext } from '../../model/identity/principal.ts'
import type { ReplicaIndex } from '../../model/server/replica-table.ts'
import type { ServerPolicy } from '../../model/server/server-policy.ts'
import { hasSharedVolume, hasUserVolumes } from '../../model/server/volume.ts'
import { sharingOf } from '../../model/server/sharing.ts'
import type { OperationContext, View } from '../../operations/operation.ts'
import { pageOf } from '../../operations/paging.ts'
import { quoted } from '../../operations/validation.ts'
import type { Clock } from '../../std/clock.ts'
import { pause } from '../../std/pause.ts'
import { sameValue } from '../../std/same-value.ts'
import type { PolicyStore } from '../security/access/policy-store.ts'
import type { NamedCredentials } from '../security/credentials/named/named-credentials.ts'
import { authorsOf } from '../security/trust/core/server-rule.ts'
import { openEntry } from '../servers/registry/registration.ts'
import type { Registry, RegistryEntry } from '../servers/registry/registry.ts'
import { registrationsMax, type Registration } from '../servers/registry/state/registry.ts'
import { removalsOf, removedKey, type RemovedServer } from '../servers/registry/state/removed.ts'
import { historyOf, type Version } from '../servers/registry/state/versions.ts'
import { seesOtherPasswords, seesOtherSecrets } from '../servers/registry/trust-domain.ts'
import type { FileMover } from '../servers/user-file-inventory/file-mover.ts'
import type { Inventory } from '../servers/user-file-inventory/inventory.ts'
import type { DataOwners } from './data-owners.ts'
import { leftBehind } from './move-report.ts'
import type { removedServerList, serverRestore } from './operations.ts'
import type { Retention } from './retention.ts'

export type RestorePorts = {
  readonly registry: Registry
  readonly replicas: ReplicaIndex
  readonly policies: PolicyStore
  readonly named: NamedCredentials
  readonly owners: DataOwners
  readonly retention: Retention
  readonly inventory: Inventory
  readonly mover: FileMover
  readonly clock: Clock
}

type Restored = View<typeof serverRestore.output>

const startWaitMs = 20_000

export async function listRemoved(
  { registry, inventory, retention }: RestorePorts,
  page: Parameters<typeof pageOf>[1],
  { timeoutMs }: OperationContext,
): Promise<View<typeof removedServerList.output>> {
  await registry.state.barrier(timeoutMs)
  const { items, next } = pageOf(registry.state.tables.removed.values().filter(isRestorable), page, { key: removedKey })
  if (items.length === 0) return { servers: [], unreachable: [], next }
  const { found, silentNodes } = await inventory.find({ servers: items.map(({ name }) => name) })
  const servers = items.map((removed) => {
    const { name, id, at, by, registered } = removed
    const owners = new Set([
      ...found.filter(({ removal }) => removal === id).map(({ owner }) => owner),
      ...inventory.volumesOf(registered.policy).map(({ user }) => user?.key ?? null),
    ])
    const hasSharedFiles = owners.delete(null)
    const times = { removedAt: at, removedBy: by, keptUntil: retention.keptUntil(removed) }
    return { name, id, ...times, users: owners.size, hasSharedFiles, isAddedAgain: registry.entries.has(name) }
  })
  return { servers, unreachable: silentNodes, next }
}

export async function restoreServer(
  ports: RestorePorts,
  { name, id, intoRevision, dryRun = false }: View<typeof serverRestore.input>,
  { request, timeoutMs }: OperationContext,
): Promise<Restored> {
  const { registry, named, mover, owners } = ports
  await named.prepare()
  const removed = removalsOf(registry.state.tables, name).find((each) => each.id === (id ?? each.id))
  if (removed === undefined) throw notKept(name)
  // It throws if a restore of the cluster has discarded the secrets.
  openEntry(name, removed.registered, registry)
  const present = isRestorable(removed) ? registry.entries.get(name) : undefined
  const into = present === undefined ? null : checkSuccessor(ports, removed, present, request)
  if (present === undefined) checkVolumes(ports, removed, request)
  const result = { name, id: removed.id, into }
  if (dryRun) return { ...result, isComplete: true, warnings: [] }
  if (into !== null && intoRevision !== into.revision)
    throw new OperatingError(
      'conflict',
      `server "${name}" was added again; to give it the removed server's files, repeat the request with intoRevision ${into.revision}`,
      { details: { revision: into.revision } },
    )

  const problems = present === undefined ? [] : await moveInto(ports, removed, present)
  if (present === undefined && isRestorable(removed)) await register(ports, removed, timeoutMs)
  await started(ports, removed)
  const active = new Map([...owners.all()].filter(([key, each]) => owners.isPresent(key, each)))
  const unreached = await mover.leadToFiles({ servers: [name] }, active)
  const { found } = await ports.inventory.find({ servers: [name] })
  const others = [...new Set(found.flatMap(({ removal }) => removal ?? []))]
    .filter((other) => other !== removed.id)
    .map((other) => `another removed server of this name has files too; to add them, repeat this with --id ${other}`)
  return { ...result, isComplete: problems.length === 0, warnings: [...problems, ...unreached, ...others] }
}

async function register(
  { registry, named }: RestorePorts,
  { name, id, surroundings }: RemovedServer,
  timeoutMs: number,
): Promise<void> {
  if (surroundings?.approvals.length) await named.state.propose('approve', surroundings.approvals, { timeoutMs })
  const outcome = await registry.state.propose('restore', { name, id }, { timeoutMs })
  if (outcome === 'not-found') throw notKept(name)
  if (outcome === 'taken') throw changedMeanwhile(name)
  if (outcome === 'full') throw new OperatingError('conflict', `the registry is limited to ${registrationsMax} servers`)
}

/** The server is stopped meanwhile, because a process could overwrite a file with what it has in memory. */
async function moveInto(
  { registry, mover, owners }: RestorePorts,
  { name, id }: RemovedServer,
  present: RegistryEntry,
): Promise<string[]> {
  const { state } = registry
  const succession = { name, id, revision: present.revision }
  if (!(await state.propose('passOnRemoved', succession))) throw changedMeanwhile(name)
  const planned = await mover.toServer({ ...succession, dryRun: true })
  if (planned.found.every(({ problem }) => problem !== null))
    return leftBehind(planned.found, planned.silentNodes, owners.all())
  try {
    await state.propose('setDisabled', { name, disabled: true })
    const { found, silentNodes } = await mover.toServer({ ...succession, dryRun: false })
    return leftBehind(found, silentNodes, owners.all())
  } finally {
    await state.propose('setDisabled', { name, disabled: present.disabled })
  }
}

/** Throws unless the present server can use the removed one's files, and may see them. */
function checkSuccessor(
  { registry, policies }: RestorePorts,
  removed: RemovedServer,
  present: RegistryEntry,
  request: RequestContext,
): Restored['into'] {
  const { name } = removed
  const refusal = (cause: string): OperatingError =>
    new OperatingError(
      'conflict',
      `the present server "${name}" cannot take the removed one's files, because ${cause}; remove it, and run "quorate server restore ${name} --id ${removed.id}"`,
    )
  const registered = registry.state.tables.registered.get(name)
  if (present.source !== 'api' || registered === undefined) throw refusal("a node's file or program defines it")
  if (present.update !== undefined) throw refusal('it is being updated')
  if (!sameValue(storageOf(registered.policy), storageOf(removed.registered.policy)))
    throw refusal('it differs in its isolation, sandbox, package or volume')
  const opened = (each: Registration): Parameters<typeof seesOtherSecrets>[0] => ({
    ...each.policy,
    written: openEntry(name, each, registry),
  })
  const versions = [opened(removed.registered), opened(registered)] as const
  if (seesOtherSecrets(...versions) || seesOtherPasswords(...versions)) throw refusal('it sees other secrets')

  const before = authorsIn(registry, removed.versions)
  const after = authorsIn(registry, historyOf(registry.state.tables, name))
  const admins = knownAdmins(policies, request)
  // New code would read the files. Old code may have left programs among them, which would see the new credentials.
  const concerned = registered.policy.credentials === undefined ? after : [...after, ...before]
  const stranger = concerned.find((by) => !admins.has(by) && !(before.includes(by) && after.includes(by)))
  if (stranger !== undefined) throw refusal(`${nameOfAuthor(stranger)} has written only one of the two`)
  return { revision: present.revision, authors: [...new Set(after.map(nameOfAuthor))] }
}

/** Volumes pass on by name, so the removed server would also get what later servers of its name have stored there. */
function checkVolumes(
  { registry, policies, inventory }: RestorePorts,
  removed: RemovedServer,
  request: RequestContext,
): void {
  const { name, id, versions } = removed
  const hasVolumes = (server: RemovedServer): boolean =>
    server.versions.some(({ registration }) => inventory.volumesOf(registration.policy).length > 0)
  if (!hasVolumes(removed)) return
  const admins = knownAdmins(policies, request)
  const operators = authorsIn(registry, versions).filter((by) => !admins.has(by))
  for (const later of removalsOf(registry.state.tables, name).filter((each) => each.id > id && hasVolumes(each))) {
    const stranger = operators.find((by) => !authorsIn(registry, later.versions).includes(by))
    if (stranger !== undefined)
      throw new OperatingError(
        'conflict',
        `the code of ${nameOfAuthor(stranger)} would get the volumes that a later server "${name}" has used; restore that one with --id ${later.id}, or add the server anew`,
      )
  }
}

/** Who has written the code of these versions. */
function authorsIn(registry: Registry, versions: readonly Version[]): string[] {
  const opened = versions.map(({ registration, by }) => ({
    entry: openEntry(registration.policy.name, registration, registry),
    by,
  }))
  return authorsOf(opened).flatMap((by) => by ?? [])
}

/**
 * The authors that are known to be admins. A token's roles are not known after its request, so the caller is the only
 * user among them.
 */
function knownAdmins({ current: policy }: PolicyStore, request: RequestContext): Set<string | null> {
  const keys = [...policy.activeKeys.values()].filter((key) => policy.grantsOf(key).has('admin'))
  return new Set([callerKeys.author(request), nameOf(systemContext), ...keys.map(({ id }) => id)])
}

function storageOf(policy: ServerPolicy): boolean[] {
  const { sandbox, package: code, volume } = policy
  return [
    sharingOf(policy).hasFilesPerUser,
    hasUserVolumes(policy),
    hasSharedVolume(policy),
    volume?.home,
    sandbox,
    code,
  ].map(Boolean)
}

/**
 * Waits until the server's former nodes run it again. Before that, a user's call would go to another node, and the user
 * would stay assigned there.
 */
async function started(
  { registry, replicas, clock }: RestorePorts,
  { name, surroundings }: RemovedServer,
): Promise<void> {
  const deadline = clock.monotonic() + startWaitMs
  const isStarting = (node: string): boolean => (replicas().get(name)?.get(node)?.status ?? 'starting') === 'starting'
  const isWaiting = (): boolean =>
    registry.entries.get(name)?.disabled === false && (surroundings?.hosts ?? []).some(isStarting)
  do await pause(100, { clock })
  while (isWaiting() && clock.monotonic() < deadline)
}

function isRestorable({ restored }: RemovedServer): boolean {
  return restored !== 'server'
}

function notKept(name: string): OperatingError {
  const advice = `see "quorate server list --removed"; a server from a node's file returns with its entry`
  return new OperatingError('not-found', `no such removal of server ${quoted(name)} is kept; ${advice}`)
}

function changedMeanwhile(name: string): OperatingError {
  return new OperatingError('conflict', `server "${name}" was added or changed meanwhile; try again`)
}
