/**
 * Whoever knows a webhook's secret can start runs with the rights of the principal that applied the workflow. So the
 * secret ends if that principal, or the one who set it, is removed or has a leaked key. This file checks that, and
 * opens a secret that is still valid.
 */
import { nameOf } from '../../../model/identity/caller.ts'
import type { Origin } from '../../../model/identity/holding.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { Principal } from '../../../model/identity/principal.ts'
import type { View } from '../../../operations/operation.ts'
import type { RuntimeOptions } from '../runtime/options.ts'
import type { webhookSummary } from '../api/schemas.ts'
import type { WebhookState } from '../state/records.ts'
import { nameOfVerification, senderChoosesSecret } from '../base/verification.ts'

type SecretPorts = Pick<RuntimeOptions, 'sealer' | 'bounds'>

export const sealingContextOf = (workflow: string): string => `webhook/${workflow}`

export const rotateCommand = (workflow: string, verify: unknown): string =>
  `workflow webhook ${workflow} --rotate${senderChoosesSecret(verify) ? ' --stdin' : ''}`

export const rotateAdvice = (workflow: string, verify?: unknown): string =>
  `set ${senderChoosesSecret(verify) ? "the sender's" : 'one'} with "quorate ${rotateCommand(workflow, verify)}"`

export const lostSecretWarning = (workflow: string): string =>
  `applying workflow ${workflow} makes its webhook run as you, which ends its secret; afterwards, ${rotateAdvice(workflow)}`

export const endedSecretText = (workflow: string): string =>
  `the webhook of workflow ${workflow} refuses every delivery, because its secret ends with a change of its principal, a removal, a leaked key or the loss of the cluster secret; ${rotateAdvice(workflow)}, adding --stdin if the sender chooses it`

export const lostWebhookWarning = (workflow: string): string =>
  `that version of workflow ${workflow} has no webhook, so the rollback removes the webhook and ends its secret`

/** The principal that has seen the secret, and the one whose rights it lends. A leak or a removal of either ends it. */
export function holdersOfSecret({ secret, context }: WebhookState): { principal: Principal; origin: Origin }[] {
  if (typeof secret !== 'object') return []
  const { setBy, setAt: at } = secret
  const { principal } = context
  return [
    ...(setBy === null
      ? []
      : [{ principal: setBy, origin: { at, keyId: setBy.keyId, rotations: setBy.rotations ?? 0 } }]),
    ...(principal === null ? [] : [{ principal, origin: { at } }]),
  ]
}

/** A leak or a removal counts at once, before the record is cleared. */
export function hasSecretEnded({ bounds }: SecretPorts, webhook: WebhookState): boolean {
  return holdersOfSecret(webhook).some(
    ({ principal, origin }) => bounds.isRemoved(principal) || bounds.hasLeaked(principal.id, origin),
  )
}

/** Null if the webhook has no usable secret. */
export function openSecret(ports: SecretPorts, workflow: string, webhook: WebhookState): string | null {
  if (typeof webhook.secret !== 'object' || hasSecretEnded(ports, webhook)) return null
  try {
    return ports.sealer.open(webhook.secret.sealed, sealingContextOf(workflow))
  } catch (error) {
    // A restore with --discard-secrets has dropped the key.
    if (error instanceof OperatingError) return null
    throw error
  }
}

export function webhookView(
  ports: SecretPorts & Pick<RuntimeOptions, 'publicUrl'>,
  workflow: string,
  webhook: WebhookState,
): View<typeof webhookSummary> {
  const { verify, isPaused, context, secret } = webhook
  const isOrphaned = ports.bounds.isRemoved(context.principal)
  const hasSecret = typeof secret === 'object' && openSecret(ports, workflow, webhook) !== null
  return {
    url: `${ports.publicUrl()}/v1/hooks/${workflow}`,
    verify: nameOfVerification(verify),
    paused: isPaused || isOrphaned,
    isOrphaned: isOrphaned || undefined,
    runsAs: nameOf(context) ?? undefined,
    hasSecret,
    secretSetAt: hasSecret ? secret.setAt : undefined,
  }
}
