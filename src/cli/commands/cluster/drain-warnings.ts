/** Warns about the costs of a drain that its plan does not show. A caller who may not read servers gets no warning. */
import type { ApiClient } from '../../../api/client/client.ts'
import { serverList } from '../../../features/servers/management/operations.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { oneLine, warn, type Terminal } from '../../printers/terminal.ts'

/** A drain also finishes if a server that should move starts nowhere, not even on the draining node. */
export async function warnOfFailedMoves(
  terminal: Terminal,
  client: ApiClient,
  { moves }: { readonly moves: readonly { readonly server: string }[] },
): Promise<void> {
  if (moves.length === 0) return
  const moved = new Set(moves.map(({ server }) => server))
  const { servers = [] } = (await client.call(serverList, {}).catch(ignoreRefusal)) ?? {}
  for (const { name, status, problem } of servers)
    if (moved.has(name) && status === 'failed') warn(terminal, oneLine(`server ${name} does not serve: ${problem}`))
}

function ignoreRefusal(error: unknown): undefined {
  if (!(error instanceof OperatingError) || error.code === 'cancelled') throw error
}
