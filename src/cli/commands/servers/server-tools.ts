/** Says how an update has changed a server's tools. */
import type { ServerView } from '../../../features/servers/management/operations.ts'
import { serverHistory } from '../../../features/servers/rollout/operations.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { pause } from '../../../std/pause.ts'
import { pollDelayMs } from '../../poll-delay.ts'
import { onward } from '../../command.ts'
import { sayToolChange } from '../../printers/rollout-printers.ts'
import { say } from '../../printers/terminal.ts'
import type { ServerInvocation } from './server.ts'

/** A node records the tools just after the rollout has ended. */
const recordWaitMs = 5000

/** The update has succeeded, so a history that cannot be read does not fail the command. */
export async function sayToolsOfVersion(
  { terminal, client, options, name }: ServerInvocation,
  { version, isServing }: Pick<ServerView, 'version' | 'isServing'>,
): Promise<void> {
  if (!version || version === 1 || !isServing) return
  const startedAt = performance.now()
  const deadline = startedAt + recordWaitMs
  while (performance.now() < deadline && !terminal.interrupted.aborted) {
    const history = await client.call(serverHistory, { name }).catch((error: unknown) => {
      if (error instanceof OperatingError) return null
      throw error
    })
    if (history === null) break
    // Without an earlier list there is nothing to compare.
    const { toolsVersion = null, toolChanges = [], names } = history
    if (toolsVersion === null) return
    if (toolsVersion >= version) {
      const change = toolChanges.findLast((each) => each.isUpdate && each.version === version)
      if (change !== undefined) sayToolChange(terminal, name, change, names)
      return
    }
    await pause(pollDelayMs(startedAt), { signal: terminal.interrupted })
  }
  const command = onward(terminal, options, `server history ${name}`)
  say(terminal, `whether version ${version} has changed the tools is not known yet; see: ${command}`)
}
