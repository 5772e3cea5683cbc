/** What a run shows of `remember`. */
import type { RunView } from '../api/schemas.ts'
import type { ReadValue, RunSnapshot } from './run.ts'
import { lostMemoryText } from '../state/memory/tables.ts'

export function memoryView(snapshot: RunSnapshot, read: ReadValue | undefined): RunView['memory'] {
  const { run, workflow } = snapshot
  const { remembered } = run.progress
  if (workflow.remember === null) return undefined
  return {
    before: read?.(run.recalled?.text ?? '{}'),
    after: remembered !== undefined && 'text' in remembered ? read?.(remembered.text) : undefined,
    stored: run.hasStored === true,
    notice: noticeOf(snapshot),
  }
}

function noticeOf({ spec, run }: RunSnapshot): string | undefined {
  const { status, remembered } = run.progress
  if (status !== 'succeeded' || run.hasStored) return undefined
  const lead = 'the run has remembered nothing, because'
  if (spec.memory === undefined) return `${lead} its workflow is not stored`
  if (remembered !== undefined && 'failed' in remembered) return `${lead} of a failure in step ${remembered.failed}`
  if (run.hasLostMemory) return `${lead} ${lostMemoryText}`
  return `${lead} another run has stored values since it began, or they were forgotten`
}
