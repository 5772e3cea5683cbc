/** Warns of the work that runs with a machine's admin key, before a command ends that key with its node. */
import type { ApiClient } from '../../../api/client/client.ts'
import { changePreview } from '../../../features/consequences/operations.ts'
import { runList } from '../../../features/workflows/api/operations.ts'
import { machineKeyName } from '../../../model/identity/machine-key.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { namesInWords } from '../../../std/text/short-list.ts'
import { warn, type Terminal } from '../../printers/terminal.ts'

/** A warning must not hold up a repair. */
const waitMsMax = 5000
/** For each status, the newest runs that are searched. */
const runsMax = 1000

/** Says nothing if the caller may not ask, or the cluster has no quorum. */
export async function warnOfMachineWork(terminal: Terminal, client: ApiClient, node: string): Promise<void> {
  const key = machineKeyName(node)
  const lead = `the admin key of ${node} ends with that node`
  const signal = AbortSignal.timeout(waitMsMax)
  try {
    const { consequences } = await client.call(changePreview, { keys: { [key]: null } }, { signal })
    for (const { text } of consequences) warn(terminal, `${lead}; ${text}`)
    const ids: string[] = []
    for (const status of ['queued', 'running', 'waiting', 'paused', 'compensating'] as const) {
      const { runs } = await client.call(runList, { status, limit: runsMax }, { signal })
      ids.push(...runs.filter(({ startedBy }) => startedBy === `key:${key}`).map(({ id }) => id))
    }
    if (ids.length > 0)
      warn(
        terminal,
        `${lead}; then the calls of the unfinished runs that it has started are denied: ${namesInWords(ids)}`,
      )
  } catch (error) {
    terminal.interrupted.throwIfAborted()
    if (!signal.aborted && !(error instanceof OperatingError)) throw error
  }
}
