/** Shows the memory of a workflow, and forgets it on request. */
import type { z } from 'zod'
import { callerKeys } from '../../../model/caller.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { RequestContext } from '../../../model/principal.ts'
import { redacted } from '../../../model/secrets.ts'
import type { OperationContext, View } from '../../../operations/operation.ts'
import { parseExact } from '../../../std/exact-json.ts'
import { shortList } from '../../../std/short-list.ts'
import type { WorkflowRuntime } from '../driver/runtime.ts'
import { withheld } from '../schemas.ts'
import type { WorkflowTables } from '../state/records.ts'
import { openOrOmit } from '../views/run.ts'
import type { workflowForget, workflowMemory } from './operations.ts'
import { keyId } from './run-memory.ts'
import { emptyMemory, keyPrefix } from './state/tables.ts'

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
    failed: failed.sort((a, b) => b.at - a.at).slice(0, failedShownMax),
  }
}

export async function forget(
  { tables, definitions, options: { state } }: WorkflowRuntime,
  { name, step, key, run, accept = false }: z.output<typeof workflowForget.input>,
  { timeoutMs }: OperationContext,
): Promise<View<typeof workflowForget.output>> {
  definitions.find(name)
  if (!accept && (step ?? key ?? run) === undefined) return state.propose('forgetMemory', name, { timeoutMs })
  const steps = stepsWithKeys(tables, name)
  const holders = steps.filter((each) => key !== undefined && tables.onceKeys.has(keyId(name, each, key)))
  if (step === undefined && holders.length > 1)
    throw new OperatingError('bad-request', `several steps have that key; name one of ${shortList(holders)}`)
  const prefix = key === undefined ? keyPrefix(name, step) : keyId(name, step ?? holders[0] ?? '', key)
  const result = await state.propose(accept ? 'acceptKeys' : 'forgetKeys', { prefix, run }, { timeoutMs })
  if (result.keys + result.inUse > 0) return result
  const kind = accept || run !== undefined ? 'failed key' : 'key'
  throw new OperatingError('not-found', `workflow "${name}" has no such ${kind}; see "quorate workflow memory ${name}"`)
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
