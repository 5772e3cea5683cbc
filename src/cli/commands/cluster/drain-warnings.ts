/** Tells of the costs of a drain: before it, the data that would stay behind, and after it, the moves that have failed. */
import type { ApiClient } from '../../../api/client/client.ts'
import { serverList } from '../../../features/servers/management/operations.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { DrainPlan } from '../../../features/cluster/membership/schemas.ts'
import { unusedVolume } from '../../../model/server/volume.ts'
import { oneLine, warn, type Terminal } from '../../printers/terminal.ts'
import { requireConsent, type Consent } from '../../question.ts'

/** Throws `change-refused`. That a server may write somewhere unseen is only a guess, which stops no drain. */
export async function confirmLostData(
  terminal: Terminal,
  { losesData }: DrainPlan,
  consent: Consent = {},
): Promise<void> {
  const losses = losesData.filter(({ reason }) => !reason.startsWith(unusedVolume))
  if (losses.length === 0) return
  for (const { server, reason } of losses) warn(terminal, oneLine(`server ${server} would lose data: ${reason}`))
  await requireConsent(terminal, consent, 'Go on without that data?')
}

/** For a node that restarts, and so drains itself. A server that does not move finds its files again afterwards. */
export async function confirmRestart(
  terminal: Terminal,
  node: string,
  plan: DrainPlan,
  consent: Consent,
): Promise<void> {
  for (const { server, reason } of plan.unavailable)
    warn(terminal, `server ${server} is down while ${node} restarts: ${reason}`)
  const losesData = plan.losesData.filter(({ server }) => plan.moves.some((move) => move.server === server))
  await confirmLostData(terminal, { ...plan, losesData }, consent)
}

/**
 * A drain also finishes if a server that should move starts nowhere, not even on the draining node.
 * A caller who may not read servers gets no warning.
 */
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
