/** `quorate server history` and `rollback`, and how `update` and `restart` follow a rollout. */
import { isSettled, serverRollback, serverShow } from '../../../features/servers/management/operations.ts'
import { serverHistory, type RolloutView } from '../../../features/servers/rollout/operations.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { View } from '../../../operations/operation.ts'
import { pause } from '../../../std/pause.ts'
import { pollDelayMs } from '../../poll-delay.ts'
import { onward, wholeNumberOption } from '../../command.ts'
import { printJson } from '../../printers/printers.ts'
import { printHistory, printPlan, sayToolChange } from '../../printers/rollout-printers.ts'
import {
  dependenciesPrefix,
  noFailoverPrefix,
  ownDirectoryPrefix,
  keptFilesPrefix,
  unseenFilesPrefix,
} from '../../../model/server/package.ts'
import { printServers, warnOfRefusals } from '../../printers/server-printers.ts'
import { oneLine, say, warn } from '../../printers/terminal.ts'
import { followInstall, printInstallOutput, sayChangedVersions, sayPackage } from './server-package.ts'
import type { ServerInvocation, ServerVerb } from './server.ts'
import { sayToolsOfVersion } from './server-tools.ts'
import { confirmLosses, consentOption } from './server-consent.ts'

export function addRolloutVerbs(verb: ServerVerb): void {
  verb('history <name>', 'list the last ten versions of a registered server', history)
  verb('rollback <name>', 'return a registered server to an earlier version', rollback)
    .argument('[version]', 'a version from "server history" (default: the last healthy one)')
    .option('--dry-run', 'show what would change, and change nothing')
    .option('--no-wait', 'do not wait for the rollout')
    .option(...consentOption)
}

type Server = View<typeof serverShow.output>

/** `version` is the server's version when the rollout began. `warnings` have been printed already. */
type Started = { readonly rolloutId: number; readonly version: number | null; readonly warnings?: readonly string[] }

const settleWaitMs = 120_000

async function history({ terminal, client, report, name }: ServerInvocation): Promise<void> {
  report(await client.call(serverHistory, { name }), (body) => {
    printHistory(terminal, body)
    for (const change of body.toolChanges ?? []) sayToolChange(terminal, name, change, body.names)
    if (body.toolsNote !== undefined) say(terminal, body.toolsNote)
  })
}

async function rollback(invocation: ServerInvocation): Promise<void> {
  const { terminal, client, options, report, name, target } = invocation
  const version = target[0] === undefined ? undefined : wholeNumberOption('the version', target[0], 1)
  await confirmLosses(invocation, () => client.call(serverRollback, { name, version, dryRun: true }))
  const changed = await client.call(serverRollback, { name, version, dryRun: options.dryRun })
  const { restored, rolloutId, plan } = changed
  for (const warning of changed.warnings) warn(terminal, warning)
  if (plan !== undefined) {
    report(changed, () => printPlan(terminal, plan))
    if (plan.problem !== null) throw new OperatingError('conflict', `server ${name} could not run: ${plan.problem}`)
    return say(terminal, `dry run: server ${name} would return to version ${restored}`)
  }
  const as = changed.version === restored ? '' : ` as version ${changed.version}`
  say(terminal, `server ${name} returns to version ${restored}${as}`)
  if (!options.wait) return options.json ? printJson(terminal, changed) : undefined
  if (rolloutId !== null && changed.rollout.status !== 'rolled-back')
    return followRollout(invocation, { rolloutId, version: changed.version, warnings: changed.warnings })
  const server = await settled(invocation)
  print(invocation, server)
  if (server.status === 'failed') throw new OperatingError('server-failed', `server ${name} does not start`)
  if (changed.version !== restored) await sayToolsOfVersion(invocation, server)
}

/** Prints the rollout's progress until it ends, and throws unless it completes. The cluster bounds each step. */
export async function followRollout(invocation: ServerInvocation, started: Started): Promise<void> {
  const { terminal, client, name } = invocation
  let { server } = await followInstall(invocation, await client.call(serverShow, { name }))
  let shown = ''
  const startedAt = performance.now()
  while (server.rollout.status === 'running' || isBehind(server, started)) {
    const { updated, total, reason } = server.rollout
    const progress = oneLine(`  ${updated} of ${total} updated; ${reason}`)
    if (total > 0 && progress !== shown && !isBehind(server, started)) say(terminal, (shown = progress))
    await pause(pollDelayMs(startedAt), { signal: terminal.interrupted })
    server = await client.call(serverShow, { name })
  }
  const { rollout } = server
  if (rollout.id !== started.rolloutId && rollout.status !== 'failed' && !invocation.options.force)
    warn(terminal, 'a later change took over this rollout')
  const isFailure = rollout.status !== 'complete' && rollout.status !== 'none'
  const final = await settled(invocation)
  print(invocation, final)
  await sayChangedVersions(invocation, final, rollout.version)
  for (const warning of final.warnings)
    if (
      warning.startsWith(unseenFilesPrefix) ||
      ([ownDirectoryPrefix, keptFilesPrefix].some((prefix) => warning.startsWith(prefix)) &&
        !started.warnings?.includes(warning))
    )
      warn(terminal, warning)
  if (!isFailure) {
    if (final.rollout.status === 'complete' && final.refusals?.length && final.rollout.reason)
      warn(terminal, final.rollout.reason)
    for (const node of final.rollout.unconfirmed ?? [])
      warn(
        terminal,
        `the rollout did not reach node ${node}, which ran server ${name}; if that node is only frozen or cut off, the old process may still answer calls`,
      )
    warnOfRefusals(terminal, final)
    for (const warning of final.warnings)
      if (
        warning.includes('its installed package') ||
        [dependenciesPrefix, noFailoverPrefix].some((prefix) => warning.startsWith(prefix))
      )
        warn(terminal, warning)
    sayPackage(invocation, final)
    const isRestart = rollout.status === 'complete' && rollout.version === null
    if (!isRestart) await sayToolsOfVersion(invocation, final)
    return
  }
  if (final.install?.error) printInstallOutput(terminal, final.install)
  const lines = final.rollout.stderr ?? rollout.stderr ?? []
  if (lines.length > 0) say(terminal, '\nlast stderr of the new process:')
  for (const line of lines) say(terminal, `  ${line}`)
  throw new OperatingError(
    'server-failed',
    failureMessage(invocation, rollout, server.version, final.status === 'failed'),
  )
}

/** The client may have switched to a node that has not seen the change yet. */
export function isBehind({ rollout, version }: Server, started: Started): boolean {
  return rollout.id === null ? (version ?? 0) < (started.version ?? 0) : rollout.id < started.rolloutId
}

/** Waits up to `settleWaitMs` for the server to settle. After a rollback, an exclusive server has to start again. */
export async function settled({ terminal, client, name }: ServerInvocation): Promise<Server> {
  const startedAt = performance.now()
  const deadline = startedAt + settleWaitMs
  for (;;) {
    const server = await client.call(serverShow, { name })
    if ((!server.updating && isSettled(server)) || performance.now() >= deadline) return server
    await pause(pollDelayMs(startedAt), { signal: terminal.interrupted })
  }
}

function print({ terminal, report }: ServerInvocation, server: Server): void {
  report(server, () => printServers(terminal, [server]))
}

function failureMessage(
  { terminal, options, name }: ServerInvocation,
  rollout: RolloutView,
  current: number | null,
  isStillFailing: boolean,
): string {
  const { status, version, reason } = rollout
  const command = (text: string): string => onward(terminal, options, `server ${text}`)
  const outageHint = isStillFailing
    ? `; version ${current} is failing too, so to keep a change that cannot start yet, make it with "${command(`update ${name} --force`)}"`
    : ''
  // Only the current definition can be logged in to.
  const hint = reason.includes('server login')
    ? '; to log in to the new definition, first repeat the update with --force'
    : outageHint
  if (status === 'rolled-back')
    return `version ${version} failed, so server ${name} is back at version ${current}: ${reason}${hint}`
  if (status !== 'paused') return `the rolling restart of server ${name} failed: ${reason}`
  const waysOut = `update it again, resume with "${command(`restart ${name} --rolling`)}", or run "${command(`rollback ${name}`)}"`
  return `version ${version} failed, so the rollout of server ${name} is paused: ${reason}; ${waysOut}`
}
