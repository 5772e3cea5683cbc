/**
 * `quorate apply` makes the cluster match a set of files, over ordinary operations, so that rights, the trust rule, the
 * audit log and rollouts hold as they do for any request.
 *
 * 1. declarations.ts reads the files with the node's loader. folders.ts uploads the servers' code, which no entry names yet.
 * 2. ownership.ts decides from the cluster's claims what this owner may change and prune.
 * 3. survey.ts compares each object with the cluster, and has the cluster check it in a dry run. forecast.ts asks
 *    the cluster what the changes would break together.
 * 4. steps.ts orders the changes so that nobody gets temporary access that both the old and the new state refuse.
 * 5. execute.ts claims the objects, and then takes the steps.
 *
 * This file does 2 to 4, which change nothing. No progress is recorded: after an interruption, the next plan is what
 * remains.
 */
import { managedClaim } from '../../features/managed/operations.ts'
import { authWhoami } from '../../features/security/access/operations.ts'
import { settingsUpdate } from '../../features/settings/operations.ts'
import { isSetting, managedKey, type ManagedObject } from '../../model/cluster/managed.ts'
import { OperatingError } from '../../model/operating-error.ts'
import { readCallers } from './callers.ts'
import type { Change } from './change.ts'
import type { Declaration } from './declarations.ts'
import type { Findings } from './findings.ts'
import type { Policy } from './overlap.ts'
import { isLeftover, ownershipOf, plain, type OwnedObject, type Intent } from './ownership.ts'
import { allClaims, batchesOf, type Client } from './requests.ts'
import { conflictsWithIssuer, orderSteps, type Step } from './steps.ts'
import { Survey, type Schedule } from './survey.ts'
import { keyNameOf } from '../../model/identity/principal.ts'
import { leavesFilesBehind } from '../../model/server/volume.ts'
import type { Operation } from '../../operations/operation.ts'
import { brokenTriggers, forecastRun, liftedRulesOf, type Forecast } from './forecast.ts'
import { sourceWarnings } from './source-warnings.ts'
import { unmanagedObjects } from './unmanaged.ts'

export type Plan = Intent & {
  readonly source: string | undefined
  readonly declared: readonly Declaration[]
  readonly changes: readonly Change[]
  readonly consequences: Forecast['consequences']
  /** The warnings that a run asks about: restrictions that the new tools of an API would escape. */
  readonly liftedRules: readonly string[]
  /** Whether a new version of a server would not find the files of the present one. */
  readonly leavesFiles: boolean
  /** Stored objects that no files declare. Only `--check` and `--dry-run` look for them. */
  readonly unmanaged: readonly ManagedObject[]
  readonly schedules: readonly Schedule[]
  /** The removals that `--prune` asks about. */
  readonly pruned: readonly ManagedObject[]
  readonly kept: readonly OwnedObject[]
  /** Objects that exist already, and that this owner begins to manage. */
  readonly adopted: readonly ManagedObject[]
  readonly toClaim: readonly ManagedObject[]
  readonly toMark: readonly ManagedObject[]
  readonly toRelease: readonly ManagedObject[]
  readonly steps: readonly Step[]
  readonly versions: Survey['versions']
  readonly defaultInstalls: ReadonlySet<string>
  readonly settingsRevision: number
}

type Request = Intent & {
  readonly onlyCompares: boolean
  readonly isOwnerGiven: boolean
  readonly repository: string | null
}

const takeOverAdvice =
  'if these are its files, pass --owner; to move objects here, remove them from its files and pass --take-over'

/** Throws all problems together. With `onlyCompares`, another owner's object is no problem as long as it is equal. */
export async function makePlan(
  client: Client,
  declared: readonly Declaration[],
  intent: Request,
  findings: Findings,
): Promise<Plan> {
  const { owner, prune, takeOver } = intent
  const { principal, authentication, operations } = await client.call(authWhoami, {})
  const may = ({ name }: Operation): boolean => !authentication || operations.includes(name)
  const { objects: claims, recordsSources } = await claimsOf(client)
  const keyName = keyNameOf(principal)
  const origin = intent.repository ?? (keyName === null ? principal : `key:${keyName}`) ?? undefined
  const source = recordsSources ? origin : undefined
  const ownership = ownershipOf(declared, claims, { ...intent, source })
  const { foreign, toRemove, kept, gone } = ownership
  const takenTriggers = takeOver ? await brokenTriggers(client) : []
  const survey = new Survey(client, findings, { owner, declared, removed: toRemove, takenTriggers })
  await survey.run(principal)
  const changes = new Map(survey.changes.map((change) => [managedKey(change), change]))
  const declarations = new Map(declared.map((each) => [managedKey(each), each]))
  const isTolerated = (claim: OwnedObject): boolean => intent.onlyCompares && !changes.has(managedKey(claim))
  for (const claim of foreign.filter((each) => !isTolerated(each)))
    findings.reject(
      `${declarations.get(managedKey(claim))?.place}: ${claim.kind} ${claim.name} is managed by "${claim.owner}", not by "${owner}"; ${takeOverAdvice}`,
      'conflict',
    )
  for (const other of new Set(foreign.filter(isTolerated).map((claim) => claim.owner)))
    findings.warn(
      `"${other}" manages objects of these files, so an apply as "${owner}" would be refused; ${takeOverAdvice}`,
    )
  for (const name of conflictsWithIssuer(survey))
    findings.reject(
      `auth.jwt and server ${name} both change who reaches what, and either order could let someone in for a moment; apply one of the two changes first`,
      'conflict',
    )
  findings.throwIfAny()

  const steps = orderSteps(survey)
  const inFiles = new Set([...survey.inFiles].map(managedKey))
  const claimed = ownership.toClaim.filter((object) => !inFiles.has(managedKey(object)))
  const interim = interimPolicies(steps, survey)
  const touched = [...new Map([...claimed, ...survey.changes].map((each) => [managedKey(each), plain(each)])).values()]
  // Servers and settings have had their own dry runs.
  for (const { kind, name } of touched) {
    if (kind !== 'group' && kind !== 'workflow') continue
    const declaration = declarations.get(managedKey({ kind, name }))
    const definition = kind === 'group' && declaration ? JSON.stringify(declaration.value) : undefined
    await survey.attempt(declaration?.locate ?? String, () =>
      client.call(managedClaim, { owner, objects: [{ kind, name, definition }], dryRun: true }),
    )
  }
  const servers = claimed.filter(({ kind }) => kind === 'server')
  for (const objects of batchesOf(servers))
    await survey.attempt(String, () => client.call(managedClaim, { owner, objects, takeOver, dryRun: true }))
  for (const objects of batchesOf(toRemove.filter(({ kind }) => kind === 'server').map(plain)))
    await survey.attempt(String, () => client.call(managedClaim, { owner, objects, dryRun: true }))
  for (const step of steps)
    if (step.kind === 'settings' && step.isInterim)
      await survey.attempt(
        (text) => `between the old settings and the new ones, ${text}; or apply the settings in a run of their own`,
        () => client.call(settingsUpdate, { sections: step.sections, dryRun: true }),
      )
  findings.throwIfAny()

  const run = { ...intent, source, declared, changes: survey.changes, isIdentified: origin !== undefined }
  for (const warning of sourceWarnings(ownership, run)) findings.warn(warning)
  const pruned = toRemove.filter((object) => !isLeftover(object)).map(plain)
  const forecast = await forecastRun(client, survey, declared)
  if (forecast === null && pruned.length > 0)
    findings.warn('the plan cannot say which data the removals leave behind; that needs the right to change.preview')
  for (const { text } of [...(forecast?.consequences ?? []), ...(forecast?.broken ?? [])]) findings.warn(text)
  const liftedRules = await liftedRulesOf(client, forecast, survey, declared)
  if (forecast === null) for (const text of liftedRules) findings.warn(text)

  const mayChangeSettings = may(settingsUpdate)
  return {
    owner,
    prune,
    takeOver,
    declared,
    changes: authentication && mayChangeSettings ? await withCallers(client, survey) : survey.changes,
    schedules: survey.schedules,
    source,
    consequences: forecast?.consequences ?? [],
    liftedRules,
    leavesFiles: findings.warnings.some(leavesFilesBehind),
    unmanaged: intent.onlyCompares ? await unmanagedObjects(client, [...declared, ...claims], may) : [],
    pruned,
    kept,
    adopted: claimed.filter((object) => changes.get(managedKey(object))?.action !== 'add'),
    toClaim: [...claimed, ...interim],
    toMark: ownership.toMark,
    toRelease: [
      ...toRemove.map(plain),
      ...interim,
      ...gone.filter((object) => mayChangeSettings || !isSetting(object)),
    ],
    steps,
    versions: survey.versions,
    defaultInstalls: survey.defaultInstalls,
    settingsRevision: survey.settingsRevision,
  }
}

/** A change that only tunes a server affects nobody but the users whose processes end. */
async function withCallers(client: Client, { changes, inner }: Survey): Promise<Change[]> {
  const servers = new Set(
    inner.flatMap(({ kind, name, changesAccess }) => (kind === 'server' && changesAccess ? name : [])),
  )
  const isAsked = ({ kind, name }: Change): boolean => kind === 'group' || (kind === 'server' && servers.has(name))
  if (!changes.some(isAsked)) return changes
  const callersOf = await readCallers(client)
  return changes.map((change) =>
    isAsked(change) ? { ...change, affects: callersOf(change.kind as 'server' | 'group', change.name) } : change,
  )
}

async function claimsOf(client: Client): ReturnType<typeof allClaims> {
  try {
    return await allClaims(client)
  } catch (error) {
    if (!(error instanceof OperatingError) || error.code !== 'not-found') throw error
    throw new OperatingError(
      'upgrade-required',
      'apply needs a newer Quorate on every node; see docs/operate/upgrade.md',
    )
  }
}

/** The policies that exist only while the steps are taken. */
function interimPolicies(steps: readonly Step[], { settings }: Survey): ManagedObject[] {
  const namesIn = (policies: unknown): string[] => ((policies ?? []) as Policy[]).map(({ name }) => name)
  const lasting = new Set([...namesIn(settings.before.policies), ...namesIn(settings.after.policies)])
  const written = steps.flatMap((step) => (step.kind === 'settings' ? namesIn(step.sections.policies) : []))
  return written.filter((name) => !lasting.has(name)).map((name) => ({ kind: 'policy', name }))
}
