/**
 * The last stage of `quorate apply`: carries out the steps of a plan in order, and waits for the servers that they
 * change. An addition or a change fails if its object has changed since the plan read it.
 */
import { groupApply, groupDelete } from '../../features/clients/groups/operations.ts'
import { managedClaim, managedList, managedRelease } from '../../features/managed/operations.ts'
import { policyList } from '../../features/security/policies/operations.ts'
import { serverApply, serverList, serverRemove, serverUpdate } from '../../features/servers/management/operations.ts'
import { settingsUpdate } from '../../features/settings/operations.ts'
import {
  workflowApply,
  workflowDelete,
  workflowPause,
  workflowResume,
} from '../../features/workflows/api/operations.ts'
import { managedKey, type ManagedObject } from '../../model/cluster/managed.ts'
import { OperatingError } from '../../model/operating-error.ts'
import { counted } from '../../std/text/plural.ts'
import { losesMemory } from './consent.ts'
import type { Declaration } from './declarations.ts'
import type { Plan } from './plan.ts'
import { batchesOf, type Client } from './requests.ts'
import { pruningStart, type Step } from './steps.ts'
import { serverInput } from './survey.ts'

export type ExecutionPorts = {
  readonly client: Client
  /** Waits for the server's rollout or start, and rejects with `server-failed` if that fails. */
  readonly follow: (server: string, rolloutId: number | null, added?: Declaration) => Promise<void>
  readonly say: (text: string) => void
  readonly warn: (text: string) => void
}

const pastTense = {
  add: 'added',
  change: 'changed',
  remove: 'removed',
  disable: 'disabled',
  pause: 'paused',
  resume: 'resumed',
} as const

export class Execution {
  readonly #plan: Plan
  readonly #ports: ExecutionPorts
  readonly #declarations: ReadonlyMap<string, Declaration>
  readonly #versions: Map<string, number | string>
  #settingsRevision: number
  /** New servers that have not been awaited yet. They start in parallel. */
  readonly #starting: { readonly name: string; readonly added?: Declaration }[] = []
  /** Why new servers did not start. Such a failure gives nobody access, so the run goes on until it would prune. */
  readonly #failures: string[] = []
  /** The settings and groups that are in their temporary, narrowed version now (see steps.ts). */
  readonly #narrowed = new Set<string>()

  constructor(plan: Plan, ports: ExecutionPorts) {
    this.#plan = plan
    this.#ports = ports
    this.#declarations = new Map(plan.declared.map((each) => [managedKey(each), each]))
    this.#versions = new Map(plan.versions)
    this.#settingsRevision = plan.settingsRevision
  }

  async run(): Promise<void> {
    const { owner, source, takeOver, toClaim, toMark, toRelease, pruned, steps } = this.#plan
    const { client } = this.#ports
    for (const objects of batchesOf(toClaim)) await client.call(managedClaim, { owner, source, objects, takeOver })
    for (const object of toMark) await this.#markSource(object)
    const pruningAt = pruned.length === 0 ? null : pruningStart(steps)
    for (const [index, step] of steps.entries())
      try {
        if (step.kind !== 'server' || step.action !== 'add') await this.#awaitStarts()
        if (index === pruningAt) await this.#requireWorkingServers()
        await this.#take(step)
      } catch (error) {
        this.#reportStop(steps.length - index - 1)
        throw error
      }
    await this.#awaitStarts()
    for (const objects of batchesOf(toRelease)) await client.call(managedRelease, { owner, objects })
    if (steps.length > 0) await this.#warnOfRules()
    if (this.#failures.length > 0)
      throw new OperatingError('server-failed', `all changes were made, but ${this.#failures.join('; and ')}`)
  }

  async #take(step: Step): Promise<void> {
    if (step.kind === 'settings') return this.#writeSettings(step)
    if (step.kind === 'group') return this.#writeGroup(step)
    const { kind, name, action } = step
    const { client, follow, say, warn } = this.#ports
    const { owner } = this.#plan
    const declaration = this.#declarations.get(managedKey(step))
    const version = this.#versions.get(managedKey(step))
    const confirm = losesMemory(this.#plan, name) || undefined
    if (action === 'await-start') return void this.#starting.push({ name })
    if (action === 'await-rollout') return follow(name, null)
    if (action === 'pause' || action === 'resume') {
      // `schedule.paused` leaves a webhook alone. Without a webhook, the whole workflow is meant.
      const trigger = declaration?.value['webhook'] === undefined ? undefined : 'schedule'
      await client.call(action === 'pause' ? workflowPause : workflowResume, { name, trigger })
    } else if (action === 'disable') {
      await this.#requireClaim(step)
      await client.call(serverUpdate, { name, disabled: true })
    } else if (declaration === undefined) {
      await this.#requireClaim(step)
      await (kind === 'server' ? client.call(serverRemove, { name }) : client.call(workflowDelete, { name, confirm }))
    } else if (kind === 'workflow') {
      const input = { name, definition: declaration.text ?? '', ifDigest: String(version), owner, confirm }
      for (const warning of (await client.call(workflowApply, input)).warnings) warn(declaration.locate(warning))
    } else {
      const { rolloutId } = await client.call(serverApply, {
        ...serverInput(declaration, this.#plan.defaultInstalls.has(name)),
        ifRevision: Number(version),
        owner,
      })
      if (action === 'add') this.#starting.push({ name, added: declaration })
      else await follow(name, rolloutId)
    }
    say(`${pastTense[action]} ${kind} ${name}`)
  }

  async #writeSettings({ sections, isInterim }: Extract<Step, { kind: 'settings' }>): Promise<void> {
    const { client, say, warn } = this.#ports
    const input = { sections, ifRevision: this.#settingsRevision, owner: this.#plan.owner }
    const { revision, unconfirmed } = await client.call(settingsUpdate, input)
    this.#settingsRevision = revision
    const names = Object.keys(sections).join(', ')
    if (isInterim) this.#narrowed.add('the settings')
    else this.#narrowed.delete('the settings')
    say(isInterim ? `narrowed ${names} to what both versions allow` : `stored ${names}`)
    if (unconfirmed.length > 0) warn(`${unconfirmed.join(', ')} did not confirm the new settings`)
  }

  async #writeGroup({ name, definition, isInterim }: Extract<Step, { kind: 'group' }>): Promise<void> {
    const { client, say, warn } = this.#ports
    const key = managedKey({ kind: 'group', name })
    if (!this.#declarations.has(key)) await this.#requireClaim({ kind: 'group', name })
    if (definition === null) await client.call(groupDelete, { name })
    else {
      const input = { name, definition: JSON.stringify(definition), ifRevision: Number(this.#versions.get(key)) }
      const { revision, warnings } = await client.call(groupApply, { ...input, owner: this.#plan.owner })
      this.#versions.set(key, revision ?? 0)
      for (const warning of isInterim ? [] : warnings) warn(`group ${name}: ${warning}`)
    }
    if (isInterim) this.#narrowed.add(`group ${name}`)
    else this.#narrowed.delete(`group ${name}`)
    say(
      isInterim
        ? `narrowed group ${name} to what both versions serve`
        : `${definition === null ? 'removed' : 'stored'} group ${name}`,
    )
  }

  /** A run may declare an unchanged object that its caller could not change. That claim stays as it is. */
  async #markSource(object: ManagedObject): Promise<void> {
    const { owner, source } = this.#plan
    try {
      await this.#ports.client.call(managedClaim, { owner, source, objects: [object] })
    } catch (error) {
      if (!(error instanceof OperatingError) || error.code !== 'denied') throw error
    }
  }

  /**
   * Stops before pruning if a declared server does not work, because it may be meant to replace one that is pruned.
   * This includes servers that an earlier run has added.
   */
  async #requireWorkingServers(): Promise<void> {
    if (!this.#plan.declared.some(({ kind }) => kind === 'server')) return
    const { servers } = await this.#ports.client.call(serverList, {})
    const causes = servers
      .filter(({ name, disabled, isServing }) => !disabled && !isServing && this.#declarations.has(`server/${name}`))
      .map(({ name, problem }) => `server ${name} does not work (${problem})`)
    if (causes.length + this.#failures.length === 0) return
    throw new OperatingError(
      'server-failed',
      `stopped before pruning, because ${causes.join(', and ') || 'a server did not start'}; repair it, or set "disabled: true" in its entry`,
    )
  }

  /** Checks that this owner still manages the object. That may have changed while the user was asked about pruning. */
  async #requireClaim({ kind, name }: ManagedObject): Promise<void> {
    const { owner } = this.#plan
    const { objects } = await this.#ports.client.call(managedList, { kind, name, owner })
    if (objects.length === 0)
      throw new OperatingError('conflict', `${kind} ${name} is no longer managed by "${owner}", so it was not removed`)
  }

  async #awaitStarts(): Promise<void> {
    for (const { name, added } of this.#starting.splice(0))
      await this.#ports.follow(name, null, added).catch((error: unknown) => {
        if (!(error instanceof OperatingError) || error.code !== 'server-failed') throw error
        this.#failures.push(error.message)
      })
  }

  /**
   * Prints the cluster's warnings about its rules, such as a mistyped name, which protects nothing. The cluster can
   * check the names only now that this run's servers and groups exist.
   */
  async #warnOfRules(): Promise<void> {
    const { client, warn } = this.#ports
    try {
      for (const warning of (await client.call(policyList, {})).warnings) warn(warning)
    } catch (error) {
      if (!(error instanceof OperatingError)) throw error
      if (error.code !== 'denied') warn(`all changes were made, but the rules were not examined: ${error.message}`)
    }
  }

  #reportStop(remaining: number): void {
    const { warn } = this.#ports
    for (const failure of this.#failures) warn(failure)
    if (remaining > 0) warn(`stopped before ${counted(remaining, 'further step')}; the next apply continues from here`)
    if (this.#narrowed.size > 0)
      warn(`until an apply succeeds, only what both versions allow is in force for ${[...this.#narrowed].join(', ')}`)
  }
}
