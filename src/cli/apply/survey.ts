/**
 * Finds out what `quorate apply` would change. It reads each declared object from the cluster, and has the cluster
 * check the new servers, settings and workflows without storing them. It also notes the version that it has read, so
 * that the later write fails if somebody else came first.
 */
import { groupShow } from '../../features/clients/groups/operations.ts'
import { serverApply, serverList, serverUpdate } from '../../features/servers/management/operations.ts'
import { keyOf } from '../../features/settings/core/sections.ts'
import { settingsShow, settingsUpdate } from '../../features/settings/operations.ts'
import { workflowShow, workflowValidate } from '../../features/workflows/api/operations.ts'
import { isSetting, sectionOfObject, type ManagedKind, type ManagedObject } from '../../model/cluster/managed.ts'
import { OperatingError, type ErrorCode } from '../../model/operating-error.ts'
import { defaultInstallNote, withInstallKey } from '../../model/server/server-defaults.ts'
import { serverKeys, type KeyRule } from '../../model/server/server-keys.ts'
import { isLostFile, nodeOfFile, type SettingSection } from '../../model/cluster/settings.ts'
import { sameValue } from '../../std/same-value.ts'
import { getsDefaultInstall } from '../commands/servers/server-defaults.ts'
import { keysBetween, settingChange, updateFields, type Change } from './change.ts'
import { workflowProblemText, type Declaration } from './declarations.ts'
import { problemsOf, type Findings } from './findings.ts'
import { mergeSettings } from './merge-settings.ts'
import { allGroups, allWorkflows, type Client } from './requests.ts'
import type { GroupMove, Move, SettingsMove } from './steps.ts'
import { workflowChange } from './workflow-change.ts'
import { lastingWarnings } from './workflow-warnings.ts'
import { rotateAdvice } from '../../features/workflows/webhooks/secrets.ts'
import { isObject } from '../../std/is-object.ts'

type Subject = {
  readonly owner: string
  readonly declared: readonly Declaration[]
  readonly removed: readonly ManagedObject[]
  /** The workflows whose triggers are to run as the caller from now on. */
  readonly takenTriggers: readonly string[]
}

export type Schedule = { readonly workflow: string; readonly runsAs: string | null }

/** The codes with which the cluster refuses one object. Any other error ends the survey. */
const refusals = new Set<ErrorCode>(['bad-request', 'denied', 'conflict', 'too-large', 'upgrade-required', 'not-found'])

export class Survey {
  readonly changes: Change[] = []
  /** The changes of servers and workflows, which are the innermost layer in steps.ts. */
  readonly inner: Move[] = []
  readonly groups: GroupMove[] = []
  readonly namedGroups = new Set<string>()
  readonly joinedGroups = new Set<string>()
  readonly schedules: Schedule[] = []
  /** What was read of each object, by `KIND/NAME`, so that a write fails if somebody else came first. */
  readonly versions = new Map<string, number | string>()
  /** Declarations that a node's file has too, with the same value. The cluster stores nothing for them. */
  readonly inFiles = new Set<Declaration>()
  /** The new servers that get an install although their files do not ask for one. */
  readonly defaultInstalls = new Set<string>()
  settings: SettingsMove = { before: {}, after: {}, changedPolicies: [] }
  settingsRevision = 0
  readonly #client: Client
  readonly #findings: Findings
  readonly #dryRun: { readonly dryRun: true; readonly owner: string }
  readonly #declared: readonly Declaration[]
  readonly #removed: readonly ManagedObject[]
  readonly #takenTriggers: readonly string[]

  constructor(client: Client, findings: Findings, { owner, declared, removed, takenTriggers }: Subject) {
    this.#dryRun = { dryRun: true, owner }
    this.#client = client
    this.#findings = findings
    this.#declared = declared
    this.#removed = removed
    this.#takenTriggers = takenTriggers
  }

  /** `principal` is the caller. */
  async run(principal: string | null): Promise<void> {
    const concerns = (test: (object: ManagedObject) => boolean): boolean =>
      [...this.#declared, ...this.#removed].some(test)
    if (concerns(isSetting))
      await this.attempt(
        (text) => text,
        () => this.#settings(),
      )
    if (concerns(({ kind }) => kind === 'server')) await this.#servers()
    if (concerns(({ kind }) => kind === 'group')) await this.#groups()
    if (concerns(({ kind }) => kind === 'workflow')) await this.#workflows(principal)
  }

  /** Notes a refusal as a problem, and goes on. */
  async attempt(locate: (message: string) => string, work: () => Promise<unknown>): Promise<void> {
    try {
      await work()
    } catch (error) {
      if (!(error instanceof OperatingError) || !refusals.has(error.code)) throw error
      for (const problem of problemsOf(error)) this.#findings.reject(locate(problem), error.code)
    }
  }

  async #settings(): Promise<void> {
    const declared = this.#declared.filter(isSetting)
    const { stored: before, revision } = await this.#client.call(settingsShow, {})
    const sections = mergeSettings(before, declared, this.#removed.filter(isSetting))
    const locate = (message: string): string =>
      declared.find(({ kind, name }) => kind === 'section' && message.startsWith(name))?.locate(message) ?? message
    await this.attempt(locate, async () => {
      const { changes, overridden, warnings } = await this.#client.call(settingsUpdate, { sections, ...this.#dryRun })
      for (const warning of warnings) this.#findings.warn(locate(warning))
      for (const each of declared) {
        const key = keyOf({ section: sectionOfObject(each), name: each.kind === 'section' ? null : each.name })
        const files = overridden.find((setting) => setting.key === key)?.files ?? []
        if (files.length > 0) this.#findings.reject(`${each.place}: ${key}: ${overriddenBy(files)}`, 'conflict')
      }
      const after = Object.fromEntries(changes.map(({ section }) => [section, sections[section as SettingSection]]))
      const changed = changes.filter(({ section, action }) => section === 'policies' && action === 'change')
      this.settings = { before, after, changedPolicies: changed.flatMap(({ name }) => name ?? []) }
      this.settingsRevision = revision
      this.changes.push(...changes.map((change) => settingChange(change, before, after)))
    })
  }

  async #servers(): Promise<void> {
    const { servers } = await this.#client.call(serverList, {})
    const views = new Map(servers.map((server) => [server.name, server]))
    for (const declaration of this.#of('server'))
      await this.attempt(declaration.locate, async () => {
        const { name, locate, value, changedFolder } = declaration
        const installs = !views.has(name) && (await getsDefaultInstall(this.#client, value))
        if (installs) this.defaultInstalls.add(name)
        const outcome = await this.#client.call(serverApply, { ...serverInput(declaration, installs), ...this.#dryRun })
        const { action, plan, revision, defaults, warnings } = outcome
        for (const warning of warnings) this.#findings.warn(`server ${name}: ${warning}`)
        const groups = [value['groups'] ?? []].flat() as string[]
        for (const group of groups) this.namedGroups.add(group)
        if (revision === null) return void this.inFiles.add(declaration)
        this.versions.set(`server/${name}`, revision)
        if (plan?.problem) this.#findings.reject(locate(`no node could run it, because ${plan.problem}`), 'conflict')
        const changesAccess = plan === null || !plan.changes.every(({ key }) => isTuning(key))
        const view = views.get(name)
        if (action !== 'none') {
          for (const group of groups) this.joinedGroups.add(group)
          const notes = [...(installs ? [defaultInstallNote] : []), ...defaults].map(withKeysForFlags)
          if (action === 'add' && changedFolder !== undefined) notes.unshift(`runs the files of ${changedFolder}`)
          this.changes.push({
            kind: 'server',
            name,
            action,
            ...updateFields(plan, changedFolder),
            affects: null,
            notes,
          })
          this.inner.push({ kind: 'server', name, action, changesAccess })
        } else if (view?.rollout.status === 'running' || view?.rollout.status === 'paused')
          this.inner.push({ kind: 'server', name, action: 'await-rollout', changesAccess })
        else if (view?.status === 'starting' || view?.status === 'pending' || view?.status === 'failed')
          this.inner.push({ kind: 'server', name, action: 'await-start', changesAccess: false })
        if (action === 'none' && view?.status === 'failed')
          this.#findings.warn(`server ${name} matches its file, but does not start: ${view.problem}`)
        if (action === 'none' && view?.rollout.status === 'paused')
          this.#findings.warn(`server ${name} matches its file, but its rollout is paused: ${view.rollout.reason}`)
      })
    for (const { name } of this.#removed.filter(({ kind }) => kind === 'server')) {
      // Disabling a server ends the same processes as removing it.
      const stopped = await this.#client.call(serverUpdate, { name, disabled: true, dryRun: true }).catch(() => null)
      const users = stopped === null ? {} : { users: stopped.plan?.users ?? 0 }
      const notes = stopped === null ? ['could not count the users whose processes end'] : []
      this.changes.push({ kind: 'server', name, action: 'remove', keys: [], affects: null, notes, ...users })
      this.inner.push({ kind: 'server', name, action: 'remove', changesAccess: true })
    }
  }

  async #groups(): Promise<void> {
    const present = new Map((await allGroups(this.#client)).map((group) => [group.name, group]))
    const removed = this.#removed.filter(({ kind }) => kind === 'group').map(({ name }) => ({ name, value: null }))
    for (const each of [...this.#of('group'), ...removed]) {
      const { name, value: after } = each
      const shown = present.has(name) ? await this.#client.call(groupShow, { name }) : undefined
      const before = shown?.definition ?? null
      // The view does not tell the servers that name a group from those that its definition names.
      if (shown !== undefined && shown.servers.length > 0) this.namedGroups.add(name)
      if (shown?.source === 'file' && after !== null) {
        if (sameValue(before, after)) this.inFiles.add(each)
        else
          this.#findings.reject(
            each.locate(
              `is defined in the configuration file of ${shown.node ?? 'a node'}, which wins; change or remove it there`,
            ),
            'conflict',
          )
      }
      if (shown?.source === 'file' || sameValue(before, after)) continue
      const action = before === null ? 'add' : after === null ? 'remove' : 'change'
      const keys = action === 'change' ? keysBetween(before, after) : []
      this.versions.set(`group/${name}`, shown?.revision ?? 0)
      this.groups.push({ name, before, after })
      this.changes.push({ kind: 'group', name, action, keys, affects: null, notes: [] })
    }
  }

  async #workflows(principal: string | null): Promise<void> {
    const present = new Set((await allWorkflows(this.#client)).map(({ name }) => name))
    const warnings = new Map<string, readonly string[]>()
    for (const { name, value, text: definition = '', locate } of this.#of('workflow'))
      await this.attempt(locate, async () => {
        const shown = present.has(name) ? await this.#client.call(workflowShow, { name }) : undefined
        const { action, keys, staysPaused } = workflowChange(value, shown, this.#takenTriggers.includes(name))
        const isStored = action === 'add' || action === 'change'
        const runsAs = isStored ? principal : (shown?.schedule?.runsAs ?? null)
        if (value['schedule'] !== undefined) this.schedules.push({ workflow: name, runsAs })
        if (staysPaused)
          this.#findings.warn(
            `the schedule of workflow ${name} is paused, and apply leaves it so; start it with "quorate workflow resume ${name}"`,
          )
        const hasWebhook = value['webhook'] !== undefined
        if (hasWebhook && shown?.webhook?.paused && !shown.webhook.isOrphaned)
          this.#findings.warn(
            `the webhook of workflow ${name} is paused, and apply leaves it so; start it with "quorate workflow resume ${name}"`,
          )
        if (action === 'pause' || action === 'resume') {
          this.changes.push({ kind: 'workflow', name, action: 'change', keys, affects: null, notes: [] })
          this.inner.push({ kind: 'workflow', name, action, changesAccess: false })
        }
        if (!isStored) return
        const checked = await this.#client.call(workflowValidate, { name, definition })
        for (const problem of checked.problems) this.#findings.reject(locate(workflowProblemText(problem)))
        warnings.set(name, checked.warnings)
        const earlier = shown?.schedule?.runsAs
        const notes = earlier !== undefined && earlier !== runsAs ? [`its schedule has run as ${earlier} so far`] : []
        if (hasWebhook && runsAs !== null) notes.push(`its webhook runs as ${runsAs}`)
        const verify = isObject(value['webhook']) ? value['webhook']['verify'] : undefined
        if (hasWebhook && !shown?.webhook?.hasSecret)
          notes.push(`its webhook needs a secret; ${rotateAdvice(name, verify)}`)
        this.versions.set(`workflow/${name}`, shown?.digest ?? 'none')
        this.changes.push({ kind: 'workflow', name, action, keys, affects: null, notes })
        this.inner.push({ kind: 'workflow', name, action, changesAccess: true })
      })
    const run = { moves: this.inner, roles: this.#of('role').map(({ name }) => name) }
    for (const workflow of this.#of('workflow')) {
      const ofCluster = warnings.get(workflow.name)
      if (ofCluster === undefined) continue
      for (const warning of lastingWarnings(workflow, ofCluster, run)) this.#findings.warn(workflow.locate(warning))
    }
    for (const { name } of this.#removed.filter(({ kind }) => kind === 'workflow')) {
      this.changes.push({ kind: 'workflow', name, action: 'remove', keys: [], affects: null, notes: [] })
      this.inner.push({ kind: 'workflow', name, action: 'remove', changesAccess: true })
    }
  }

  #of(kind: ManagedKind): Declaration[] {
    return this.#declared.filter((each) => each.kind === kind)
  }
}

export function serverInput({ name, value: { state, ...entry } }: Declaration, installs = false): ServerInput {
  return { name, entry: installs ? withInstallKey(entry, true) : entry, state: state as ServerInput['state'] }
}

type ServerInput = { name: string; entry: Record<string, unknown>; state: 'stateless' | 'stateful' | undefined }

function overriddenBy(files: readonly string[]): string {
  const lost = files.find(isLostFile)
  if (lost === undefined)
    return `the configuration file of ${files.join(', ')} has another value, which wins; remove it there and reload`
  const node = nodeOfFile(lost)
  return `the lost file of ${node} had another value, which still wins; run "quorate config adopt --node ${node}" to store it, or add --discard to end it`
}

function isTuning(key: string): boolean {
  const rules: Readonly<Record<string, KeyRule | undefined>> = serverKeys
  return rules[key.split('.')[0] ?? '']?.trust === 'tuning'
}

/** The node's notes suggest flags of `server add`. This replaces them with the keys to write in a file. */
function withKeysForFlags(note: string): string {
  return note
    .replace('use --stateless', 'write "state: stateless"')
    .replace('use --volume', 'write "volume: { home: true }"')
    .replace(/use --replicas.*/, 'set placement.replicas')
    .replace('--no-package', '"package: false"')
    .replace('--no-install', '"install: false" under package')
    .replace(' (--install)', '')
    .replace('--install', 'package.install')
}
