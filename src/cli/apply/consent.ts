/** Asks before a run of `quorate apply` loses something. The warnings have been printed with the plan. */
import { isLostValueWarning, isOrphanWarning, memoryUseOf } from '../../features/workflows/core/memory/orphans.ts'
import type { Definition } from '../../features/workflows/definition/schema.ts'
import { endedSecretText } from '../../features/workflows/webhooks/secrets.ts'
import { objectText } from '../printers/apply-plan.ts'
import type { Terminal } from '../printers/terminal.ts'
import { requireConsent, type Consent } from '../question.ts'
import type { Plan } from './plan.ts'

type Losses = Pick<Plan, 'declared' | 'changes' | 'consequences' | 'liftedRules' | 'leavesFiles' | 'pruned'>

/** Throws `change-refused`. */
export async function confirmPlan(terminal: Terminal, consent: Consent, plan: Losses): Promise<void> {
  const [forgetful] = workflowsThatRepeat(plan)
  // CI jobs always pass --yes, so it cannot mean that someone has seen this.
  if (forgetful !== undefined)
    await requireConsent(
      terminal,
      {},
      `Items that workflow ${forgetful} has handled can be handled again. Apply anyway?`,
      `items that workflow ${forgetful} has handled could be handled again, which --yes does not allow; to accept that, run this command on a terminal, or first run "${terminal.self} workflow memory ${forgetful} --forget" (with --step for one step's keys)`,
    )
  if (plan.consequences.some(({ name, text }) => name !== null && isLostValueWarning(name, text)))
    await requireConsent(
      terminal,
      consent,
      'As the warnings say, a workflow would lose a remembered value. Apply anyway?',
      'a workflow would lose a remembered value; to accept that, add --yes',
    )
  if (plan.consequences.some(({ name, text }) => name !== null && text.includes(endedSecretText(name))))
    await requireConsent(
      terminal,
      consent,
      "As the warnings say, a webhook's secret would end. Apply anyway?",
      "a webhook's secret would end; apply with the key that the webhook runs as, or add --yes",
    )
  if (plan.liftedRules.length > 0)
    await requireConsent(
      terminal,
      consent,
      "As the warnings say, an API's new tools would escape a restriction. Apply anyway?",
      "an API's new tools would escape a restriction; correct the rules that the warnings name, or add --yes",
    )
  if (plan.leavesFiles)
    await requireConsent(
      terminal,
      consent,
      'As the warnings say, a server would leave files behind. Apply anyway?',
      'a server would leave files behind; to accept that, add --yes',
    )
  const names = plan.pruned.map(objectText).join(', ')
  if (names !== '') await requireConsent(terminal, consent, `Remove ${names}?`, `to remove ${names}, add --yes`)
}

/** Whether the consent to the plan covers a loss of this workflow's memory. The node refuses any other. */
export function losesMemory({ consequences, pruned }: Losses, workflow: string): boolean {
  const isPruned = pruned.some(({ kind, name }) => kind === 'workflow' && name === workflow)
  return isPruned || consequences.some(({ text }) => isOrphanWarning(workflow, text))
}

/** A pruned workflow repeats nothing, unless the run adds one that may be the same under another name. */
function workflowsThatRepeat({ declared, changes, consequences, pruned }: Losses): string[] {
  const added = new Set(
    changes.flatMap(({ kind, name, action }) => (kind === 'workflow' && action === 'add' ? name : [])),
  )
  const hasSuccessor = declared.some(({ kind, name, value }) => {
    if (kind !== 'workflow' || !added.has(name)) return false
    const { keys, names } = memoryUseOf(value as Definition)
    return keys.size + names.length > 0
  })
  const isPruned = (workflow: string): boolean =>
    pruned.some(({ kind, name }) => kind === 'workflow' && name === workflow)
  return consequences
    .flatMap(({ name, text }) =>
      name !== null && isOrphanWarning(name, text) && !isLostValueWarning(name, text) ? name : [],
    )
    .filter((name) => hasSuccessor || !isPruned(name))
}
