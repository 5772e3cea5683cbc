/** The memory of a workflow, as a test gives it. */
import { stringifyExact } from '../../../std/json/exact-json.ts'
import type { MemoryPorts } from '../core/ports.ts'
import { keyText } from '../definition/key.ts'
import type { WorkflowTables } from '../state/records.ts'
import type { WorkflowTest } from './format.ts'
import { usualKeepMs } from '../core/memory/keep-time.ts'

export function testMemory({ memory = {}, once = {} }: WorkflowTest, tables: WorkflowTables): MemoryPorts {
  const keyId = (step: string, text: string): string => `test/${step}/${text}`
  const known = new Set(Object.entries(once).flatMap(([step, keys]) => keys.map((key) => keyId(step, keyText(key)))))
  return {
    keyId,
    key: (id) => (known.has(id) ? { run: '', task: '', keepMs: 0 } : tables.onceKeys.get(id)),
    defaultKeepMs: () => usualKeepMs,
    refusalOfKey: () => null,
    // No run follows, so it does not matter which keys are freed.
    hasWrites: () => true,
    tasksOfChild: () => new Map(),
    recall: () => memory,
    remembered: (values) => ({ text: stringifyExact(values) }),
  }
}
