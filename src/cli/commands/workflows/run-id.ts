/** Lets the `run` commands take the beginning of an id. */
import type { ApiClient } from '../../../api/client/client.ts'
import { runList } from '../../../features/workflows/api/operations.ts'
import { OperatingError } from '../../../model/operating-error.ts'

const shownMax = 5

/** Expands the beginning of a run's id. Anything else is returned as it is, and the node then reports it. */
export async function fullRunId(client: ApiClient, given: string): Promise<string> {
  if (!/^[\da-f][\da-f-]{3,34}$/.test(given)) return given
  // Runs are listed by descending id, and no id contains a tilde.
  const { runs } = await client.call(runList, { after: `${given}~`, limit: shownMax + 1 }).catch((error: unknown) => {
    if (error instanceof OperatingError && error.code === 'denied') return { runs: [] }
    throw error
  })
  const matches = runs.filter(({ id }) => id.startsWith(given))
  if (matches.length <= 1) return matches[0]?.id ?? given
  const lines = matches.slice(0, shownMax).map(({ id, workflow, status }) => `\n  ${id}  ${workflow}  ${status}`)
  const more = matches.length > shownMax ? '\n  ...' : ''
  throw new OperatingError(
    'bad-request',
    `several runs start with ${given}; give more of the id:${lines.join('')}${more}`,
  )
}
