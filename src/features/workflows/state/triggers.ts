/**
 * A schedule and a webhook start runs that nobody has asked for in person. Both act as the principal that last applied
 * the workflow. The secret of a webhook lends those rights to whoever knows it, so it never passes to another
 * principal.
 */
import { callerKeys } from '../../../model/identity/caller.ts'
import type { Principal, RequestContext } from '../../../model/identity/principal.ts'
import type { Context, WebhookState, WorkflowTables } from './records.ts'

export const triggerKinds = ['schedule', 'webhook'] as const
export type TriggerKind = (typeof triggerKinds)[number]

export type Trigger = {
  readonly kind: TriggerKind
  readonly workflow: string
  readonly context: RequestContext
  readonly isPaused: boolean
}

type TriggerTables = Pick<WorkflowTables, 'workflows' | 'schedules' | 'webhooks'>

export function triggersOf(tables: TriggerTables, workflow: string): Trigger[] {
  return triggerKinds.flatMap((kind) => {
    const record = tables[`${kind}s`].get(workflow)
    return record === undefined ? [] : { kind, workflow, context: record.context, isPaused: record.isPaused }
  })
}

export function allTriggers(tables: TriggerTables): Trigger[] {
  return tables.workflows.keys().flatMap((workflow) => triggersOf(tables, workflow))
}

/** A person who was removed and has come back counts as somebody else. */
export function isSamePrincipal(left: RequestContext, right: RequestContext): boolean {
  return callerKeys.run(left) === callerKeys.run(right) && left.principal?.removals === right.principal?.removals
}

type WebhookStanding = Omit<WebhookState, 'verify'>

/** Whether the webhook loses its secret if `applier` applies its workflow. */
export function losesSecret(webhook: WebhookStanding | undefined, applier: RequestContext): boolean {
  return typeof webhook?.secret === 'object' && !isSamePrincipal(webhook.context, applier)
}

export function webhookAfterApply(before: WebhookStanding | undefined, applier: RequestContext): WebhookStanding {
  const secret = losesSecret(before, applier) ? 'ended' : (before?.secret ?? 'unset')
  const ofRestore = before?.isPausedByRestore && { isPausedByRestore: true as const }
  return { context: applier, isPaused: before?.isPaused ?? false, ...ofRestore, secret }
}

export type DeclaredWebhook = Pick<WebhookState, 'verify' | 'context'>

export function defineWebhook({ tables }: Context, name: string, declared: DeclaredWebhook | undefined): void {
  if (declared === undefined) return void tables.webhooks.delete(name)
  tables.webhooks.set(name, { ...declared, ...webhookAfterApply(tables.webhooks.get(name), declared.context) })
}

/** Somebody has decided, so the pause is no longer that of a restore. */
export function withChosenPause<Trigger extends Pick<WebhookState, 'isPaused' | 'isPausedByRestore'>>(
  trigger: Trigger,
  isPaused: boolean,
): Omit<Trigger, 'isPausedByRestore'> {
  const { isPausedByRestore: _, ...rest } = trigger
  return { ...rest, isPaused }
}

/** The workflows whose schedule or webhook still waits for a decision after a restore. */
export function pausedByRestore({ schedules, webhooks }: Pick<WorkflowTables, 'schedules' | 'webhooks'>): string[] {
  const triggers = [...schedules.entries(), ...webhooks.entries()]
  return [...new Set(triggers.flatMap(([name, { isPausedByRestore }]) => (isPausedByRestore ? name : [])))].toSorted()
}

export function pauseWebhook({ tables }: Context, { name, isPaused }: { name: string; isPaused: boolean }): boolean {
  const webhook = tables.webhooks.get(name)
  if (webhook !== undefined) tables.webhooks.set(name, withChosenPause(webhook, isPaused))
  return webhook !== undefined
}

type NewSecret = {
  readonly name: string
  readonly sealed: string
  readonly setBy: Principal | null
  /** The webhook's principal when the setter's right was checked. */
  readonly runsAs: Principal | null
}

/** Returns false if the webhook is gone, or has another principal by now. */
export function setWebhookSecret(
  { tables, time, index }: Context,
  { name, sealed, setBy, runsAs }: NewSecret,
): boolean {
  const webhook = tables.webhooks.get(name)
  if (webhook === undefined || !isSamePrincipal(webhook.context, { principal: runsAs })) return false
  tables.webhooks.set(name, { ...webhook, secret: { sealed, revision: index, setAt: time, setBy } })
  return true
}

/** A late repeat leaves a newer secret alone. */
export function endWebhookSecret({ tables }: Context, { name, revision }: { name: string; revision: number }): void {
  const webhook = tables.webhooks.get(name)
  if (typeof webhook?.secret === 'object' && webhook.secret.revision === revision)
    tables.webhooks.set(name, { ...webhook, secret: 'ended' })
}
