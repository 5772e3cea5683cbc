/**
 * Says what a change would strand, and what is broken now.
 *
 * No command knows what it affects. It only describes its change as a `Proposal`, and the same questions are asked of
 * the situation before (present.ts) and after it (proposed.ts):
 *
 * - Which stored files and accounts does each person reach? (core/stored.ts)
 * - Which references of workflows, triggers, groups and rules resolve, and does an admin remain? (core/references.ts)
 * - Do the restrictions on an API's tools cover the tools that replace them? (core/lifted-rules.ts)
 *
 * The difference is the warning. `apply` asks once for its whole run, the dashboard asks before it confirms, and every
 * operation that declares `proposes` returns the answer in its `warnings`. The status has the answers for the present.
 *
 * A caller learns only of objects that they may read. The others are counted.
 *
 * "Stranded" files and accounts are still stored, but their owners can no longer reach them.
 */
import { OperatingError } from '../../model/operating-error.ts'
import type { RequestContext } from '../../model/identity/principal.ts'
import type { Proposal } from '../../model/cluster/proposal.ts'
import { realmOf } from '../../model/identity/realm.ts'
import { hasSharedVolume, hasUserVolumes, uncountedFilesText } from '../../model/server/volume.ts'
import { sharingOf } from '../../model/server/sharing.ts'
import type { Operation, OperationContext } from '../../operations/operation.ts'
import { groupApply, groupDelete, groupShow } from '../clients/groups/operations.ts'
import { keyList, keyRevoke, keyUpdate } from '../security/access/operations.ts'
import { personList } from '../security/people/operations.ts'
import { policyList } from '../security/policies/operations.ts'
import { serverApply, serverRemove, serverShow } from '../servers/management/operations.ts'
import { settingsShow, settingsUpdate } from '../settings/operations.ts'
import { workflowApply, workflowDelete, workflowShow } from '../workflows/api/operations.ts'
import { counted } from '../../std/text/plural.ts'
import { compareSituations, type Comparison } from './core/compare.ts'
import { brokenWork } from './core/references.ts'
import type { Situation, Stored } from './core/situation.ts'
import { strandedVolumes } from './core/stored.ts'
import { filesOfPredecessors } from './namesakes.ts'
import type { Consequence } from './operations.ts'
import type { ConsequencePorts } from './ports.ts'
import { workflowState } from '../workflows/state/module.ts'
import { pausedByRestore } from '../workflows/state/triggers.ts'
import { PresentState } from './present.ts'
import { proposedSituation } from './proposed.ts'

const readBy: Readonly<Record<Consequence['kind'], Operation>> = {
  files: serverShow,
  accounts: serverShow,
  workflow: workflowShow,
  schedule: workflowShow,
  webhook: workflowShow,
  group: groupShow,
  policy: policyList,
  role: settingsShow,
  admin: keyList,
  server: serverShow,
}

const changedBy: Readonly<Record<keyof Proposal, { readonly write: Operation; readonly remove: Operation }>> = {
  servers: { write: serverApply, remove: serverRemove },
  workflows: { write: workflowApply, remove: workflowDelete },
  groups: { write: groupApply, remove: groupDelete },
  settings: { write: settingsUpdate, remove: settingsUpdate },
  keys: { write: keyUpdate, remove: keyRevoke },
}

export class Consequences {
  readonly #ports: ConsequencePorts
  readonly #present: PresentState

  constructor(ports: ConsequencePorts) {
    this.#ports = ports
    this.#present = new PresentState(ports)
  }

  /** Throws unless the caller's roles allow the change, because the answer tells something about stored values. */
  authorize(proposal: Proposal, request: RequestContext): void {
    for (const [kind, { write, remove }] of Object.entries(changedBy))
      for (const version of Object.values(proposal[kind as keyof Proposal] ?? {})) {
        const operation = version === null ? remove : write
        if (!this.#may(request, operation))
          throw new OperatingError('denied', `to preview this change, you need the right to ${operation.name}`)
      }
  }

  /** It reads this node's state, so the caller passes the read barrier first. */
  async of(proposal: Proposal, context: OperationContext): Promise<Comparison> {
    const { request } = context
    const before = this.#present.situation()
    const after = await proposedSituation(this.#ports, before, proposal, context)
    const { stored, caveats } = await this.#storedAtRisk(before, after)
    const added = [...after.servers.keys()].filter((name) => !before.servers.has(name))
    const leftBehind = await filesOfPredecessors(this.#ports, added)
    const showsPeople = this.#may(request, personList)
    const { consequences, broken } = compareSituations(before, after, stored, { showsPeople })
    const volumes = hasSameUsers(before, after) ? this.#present.volumesOfFormerUsers(before) : []
    return {
      consequences: this.#readable([...consequences, ...leftBehind, ...caveats], request),
      broken: this.#readable([...strandedVolumes(volumes, showsPeople), ...broken], request),
    }
  }

  /** It asks no other node, so it covers volumes but not the files on nodes' disks. */
  brokenNow(request: RequestContext): Consequence[] {
    const situation = this.#present.situation()
    const volumes = strandedVolumes(this.#present.volumesOfFormerUsers(situation), this.#may(request, personList))
    return this.#readable([...volumes, ...brokenWork(situation)], request)
  }

  pausedByRestore(request: RequestContext): Consequence[] {
    const paused = pausedByRestore(this.#ports.module(workflowState).tables).map((name): Consequence => ({
      kind: 'workflow',
      name,
      text: `the schedule or webhook of workflow ${name} has been paused since a restore; run "quorate workflow resume ${name}", or "quorate workflow pause ${name}" to keep it paused`,
    }))
    return this.#readable(paused, request)
  }

  /** Searching the nodes' disks takes time, so it is done only for servers whose files the change could strand. */
  async #storedAtRisk(before: Situation, after: Situation): Promise<{ stored: Stored[]; caveats: Consequence[] }> {
    const keepsUsers = hasSameUsers(before, after) || before.access.jwt === null
    const changed = [...before.servers].flatMap(([name, facts]) =>
      keepsUsers && after.servers.get(name) === facts ? [] : name,
    )
    if (keepsUsers && changed.length === 0) return { stored: [], caveats: [] }
    const atRisk = changed.filter((name) => {
      const next = after.servers.get(name)
      return !keepsUsers || next === undefined || this.#placesOf(name).some((place) => next.finds?.(place) === false)
    })
    // A busy node may be declared down while it is asked.
    const hosts = new Map(atRisk.map((name) => [name, this.#ports.hostsOf(name)]))
    const { files, silentNodes } = await this.#ports.fileInventory.of(atRisk)
    const text = `files outside volumes on ${silentNodes.join(', ')} could not be counted, and may become unreachable`
    const stored = [...files, ...this.#present.accounts()]
    if (silentNodes.length === 0) return { stored, caveats: [] }
    const ofUpdates = [...hosts].flatMap(([name, nodes]) =>
      this.#uncountedFiles(
        name,
        after,
        silentNodes.filter((node) => nodes.has(node)),
      ),
    )
    const isCovered = ofUpdates.length === atRisk.length
    return { stored, caveats: isCovered ? ofUpdates : [...ofUpdates, { kind: 'files', name: null, text }] }
  }

  /** The warning that needs consent, if a silent node runs the server, and may have files that the next version hides. */
  #uncountedFiles(name: string, after: Situation, hosts: readonly string[]): Consequence[] {
    const next = after.servers.get(name)
    const mayHide = this.#placesOf(name).some((each) => each.place !== 'volume' && next?.finds?.(each) === false)
    return mayHide && hosts.length > 0 ? [{ kind: 'files', name, text: uncountedFilesText(name, hosts) }] : []
  }

  /** A sample of each kind of place in which the server can have files. */
  #placesOf(name: string): Pick<Stored, 'place' | 'user'>[] {
    const policy = this.#ports.registry.entries.get(name)?.policy
    const user = policy && sharingOf(policy).keepsUserState ? { key: '', principal: null } : null
    const places = [
      hasSharedVolume(policy) && { place: 'volume', user: null },
      hasUserVolumes(policy) && { place: 'volume', user },
      Boolean(policy?.sandbox) && { place: 'home', user },
      Boolean(policy?.package) && { place: 'layer', user },
    ] as const
    return places.filter((place) => place !== false) as Pick<Stored, 'place' | 'user'>[]
  }

  /** Replaces the consequences for objects that the caller may not read with one count for each kind. */
  #readable(found: readonly Consequence[], request: RequestContext): Consequence[] {
    const isHidden = ({ kind, name }: Consequence): boolean => name !== null && !this.#may(request, readBy[kind])
    const hidden = found.filter(isHidden)
    const hiddenCounts = Array.from(new Set(hidden.map(({ kind }) => kind)), (kind) => {
      const count = new Set(hidden.filter((each) => each.kind === kind).map(({ name }) => name)).size
      const objects = counted(count, 'object that you may not read is', 'objects that you may not read are')
      const liftsRule = hidden.some((each) => each.kind === kind && each.liftsRule === true)
      const effect = liftsRule ? `(${kind}), and would not restrict the new tools` : `(${kind})`
      return {
        kind,
        name: null,
        count,
        ...(liftsRule && { liftsRule }),
        text: `${objects} affected ${effect}; ask an admin`,
      }
    })
    return [...found.filter((each) => !isHidden(each)), ...hiddenCounts]
  }

  #may(request: RequestContext, operation: Operation): boolean {
    return this.#ports.access.grantsOf(request).allowsOperation(operation)
  }
}

function hasSameUsers(...situations: readonly Situation[]): boolean {
  return new Set(situations.map(({ access: { jwt } }) => jwt && realmOf(jwt))).size === 1
}
