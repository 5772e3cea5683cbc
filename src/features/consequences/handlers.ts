/** Serves the preview of a change, and adds its answer to the operations that make one. */
import { OperatingError } from '../../model/operating-error.ts'
import type { Proposal } from '../../model/cluster/proposal.ts'
import type { Invocation, Invoke, OperationRegistry } from '../../operations/registry.ts'
import type { Stage } from '../../std/stage.ts'
import type { Consequences } from './consequences.ts'
import { changePreview, type Consequence } from './operations.ts'

/** Resolves once this node's state is current. */
type Load = (timeoutMs: number) => Promise<Consequences>

export function handlePreview(operations: OperationRegistry, load: Load): void {
  operations.register(changePreview, async ({ servers = {}, ...others }, context) => {
    const entries = Object.entries(servers).map(([name, entry]) => [name, entry && { entry }] as const)
    const proposal = { ...others, servers: Object.fromEntries(entries) }
    const consequences = await load(context.timeoutMs)
    consequences.authorize(proposal, context.request)
    return consequences.of(proposal, context)
  })
}

/** A request of `apply` names its `owner`, and is skipped: a later step of that run may repair what this one breaks. */
export function warnOfConsequences(load: Load): Stage<Invoke> {
  const invoke = async (proposal: Proposal, invocation: Invocation, next: Invoke): Promise<unknown> => {
    const forecast = await load(invocation.context.timeoutMs)
    const { consequences } = await forecast.of(proposal, invocation.context).catch((error: unknown) => {
      if (!(error instanceof OperatingError)) throw error
      // The handler refuses an invalid change in its own words.
      return { consequences: [] }
    })
    const output = (await next(invocation)) as { readonly warnings?: readonly string[] }
    if (consequences.length === 0) return output
    const liftedRules = asWarnings(consequences.filter(({ liftsRule }) => liftsRule))
    const warnings = [...(output.warnings ?? []), ...asWarnings(consequences)]
    return { ...output, warnings, ...(liftedRules.length > 0 && { liftedRules }) }
  }
  return (next) => (invocation) => {
    const { operation, input } = invocation
    if (operation.proposes === undefined || input === null || input['owner'] !== undefined) return next(invocation)
    return invoke(operation.proposes(input), invocation, next)
  }
}

const warningsMax = 50

export function asWarnings(found: readonly Consequence[]): string[] {
  const texts = found.slice(0, warningsMax).map(({ text }) => text)
  return found.length > warningsMax ? [...texts, `${found.length - warningsMax} similar warnings are not shown`] : texts
}
