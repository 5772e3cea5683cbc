/** Shows the memory of a workflow, and forgets it on request. */
import type { z } from 'zod'
import { callerKeys } from '../../../../model/identity/caller.ts'
import { requireConfirm } from '../../../../model/consent.ts'
import { OperatingError } from '../../../../model/operating-error.ts'
import type { RequestContext } from '../../../../model/identity/principal.ts'
import { redacted } from '../../../../model/secrets.ts'
import type { OperationContext, View } from '../../../../operations/operation.ts'
import { parseExact } from '../../../../std/json/exact-json.ts'
import { shortList } from '../../../../std/text/short-list.ts'
import { storedMemoryOf } from '../../core/memory/orphans.ts'
import { keyText } from '../../definition/key.ts'
import type { WorkflowRuntime } from '../runtime.ts'
import { withheld } from '../../api/schemas.ts'
import { rootOf } from '../../secret-hiding/private-values.ts'
import { canRetry, type WorkflowTables } from '../../state/records.ts'
import { openOrOmit } from '../../views/run.ts'
import type { workflowForget, workflowMemory } from './operations.ts'
import { keyId } from '../../owner/run-memory.ts'
import { emptyMemory, keyPrefix } from '../../state/memory/tables.ts'

const failedShownMax = 100

export function showMemory(
  { tables, definitions, blobs, options }: WorkflowRuntime,
  name: string,
  reader: RequestContext,
): View<typeof workflowMemory.output> {
  definitions.find(name)
  const { text, secretNames = [], privateTo, run, at } = tables.memories.get(name) ?? emptyMemory
  const isWithheld = privateTo !== undefined && privateTo !== callerKeys.run(reader) && !options.mayOperate(reader)
  const values = Object.entries(parseExact(openOrOmit(blobs, text) ?? '{}') as Record<string, unknown>).map(
    ([each, value]) => [each, isWithheld ? withheld : secretNames.includes(each) ? redacted : value] as const,
  )
  const failed = tables.failedKeys.values({ prefix: keyPrefix(name) })
  return {
    values: Object.fromEntries(values),
    storedBy: run,
    storedAt: at,
    keys: tables.onceKeys.usage.records.heldBy(name),
    steps: stepsWithKeys(tables, name).map((step) => {
      const range = { prefix: keyPrefix(name, step) }
      return { step, keys: tables.onceKeys.keys(range).length, failed: tables.failedKeys.keys(range).length }
    }),
    failed: failed
      .sort((a, b) => b.at - a.at)
      .slice(0, failedShownMax)
      .map((key) => ({ ...key, retry: runToRetry(tables, key.run) })),
  }
}

/** A child is retried through its root. */
function runToRetry(tables: WorkflowTables, id: string): string | undefined {
  const spec = tables.specs.get(id)
  const root = spec && rootOf(tables, spec).id
  const runs = [id, root].map((each) => tables.runs.get(each ?? ''))
  return runs.every((run) => run !== undefined && canRetry(run)) ? root : undefined
}

export async function forget(
  { tables, definitions, options: { state } }: WorkflowRuntime,
  { name, step, key, run, accept = false, confirm }: z.output<typeof workflowForget.input>,
  { timeoutMs }: OperationContext,
): Promise<View<typeof workflowForget.output>> {
  definitions.find(name)
  if (!accept && (step ?? key ?? run) === undefined) {
    if (storedMemoryOf(tables, name) !== undefined)
      requireConfirm(confirm, [`workflow ${name} forgets everything, so it handles every item again`])
    return state.propose('forgetMemory', name, { timeoutMs })
  }
  const idIn = (holder: string): string | undefined =>
    spellingsOf(key)
      .map((text) => keyId(name, holder, text))
      .find((id) => tables.onceKeys.has(id))
  const holders = stepsWithKeys(tables, name).filter((each) => idIn(each) !== undefined)
  if (step === undefined && holders.length > 1)
    throw new OperatingError('bad-request', `several steps have that key; name one of ${shortList(holders)}`)
  const holder = step ?? holders[0] ?? ''
  const prefix = key === undefined ? keyPrefix(name, step) : (idIn(holder) ?? keyId(name, holder, key))
  const result = await state.propose(accept ? 'acceptKeys' : 'forgetKeys', { prefix, run }, { timeoutMs })
  if (!accept && result.keys > 0 && tables.memories.get(name)?.run !== undefined) {
    const warning =
      'the remembered values stay, so no run meets these items again if a cursor has passed them; in that case, retry their run or handle them by hand'
    return { ...result, warnings: [warning] }
  }
  if (result.keys + result.inUse > 0) return result
  const kind = accept || run !== undefined ? 'failed key' : 'key'
  throw new OperatingError('not-found', `workflow "${name}" has no such ${kind}; see "quorate workflow memory ${name}"`)
}

/** What a person types can be a text, or a list in JSON with any spacing. */
function spellingsOf(key: string | undefined): string[] {
  if (key === undefined) return []
  try {
    return key.startsWith('[') ? [key, keyText(parseExact(key))] : [key]
  } catch {
    return [key]
  }
}

/** Includes the steps of earlier versions. It reads one key of each step. */
function stepsWithKeys({ onceKeys }: WorkflowTables, workflow: string): string[] {
  const prefix = keyPrefix(workflow)
  const steps: string[] = []
  for (let after = prefix; ;) {
    const [id] = onceKeys.keys({ prefix, after, limit: 1 })
    if (id === undefined) return steps
    const step = id.slice(prefix.length, id.lastIndexOf('/'))
    steps.push(step)
    // A tilde sorts after every digit of a hash.
    after = `${keyPrefix(workflow, step)}~`
  }
}
