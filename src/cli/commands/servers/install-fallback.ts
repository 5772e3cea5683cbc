/**
 * An install is stricter than `uv run`: it gets few of the entry's variables, needs a recent uv, and has a size limit.
 * So only the CLI gives it to a new server by default, and if it fails, tries the command as the user wrote it.
 * If that fails too, the install is switched on again. Otherwise the user's next upload would silently lack it.
 */
import { serverUpdate, type serverShow } from '../../../features/servers/management/operations.ts'
import type { InstallView } from '../../../features/servers/packages/operations.ts'
import { leavesInstallOpen, uploadKeysOf } from '../../../model/server/server-defaults.ts'
import type { View } from '../../../operations/operation.ts'
import { onward } from '../../command.ts'
import { printJson } from '../../printers/printers.ts'
import { oneLine, say, warn, type Terminal } from '../../printers/terminal.ts'
import { mayInvoke } from './server-defaults.ts'
import { installFailure, printInstallOutput } from './server-package.ts'
import { settled } from './server-rollout.ts'
import type { ServerInvocation } from './server.ts'

type Server = View<typeof serverShow.output>

/** Whether the server is new, and its entry has left it to the CLI to decide on an install. */
export function hasDefaultInstall({ newEntry = {} }: ServerInvocation): boolean {
  return leavesInstallOpen(newEntry)
}

/** Why `server add` could not take a failed install back, and so declines that default. Null if it could. */
export async function obstacleToFallback(
  { client, options }: ServerInvocation,
  entry: Readonly<Record<string, unknown>>,
): Promise<string | null> {
  if (options.wait === false || entry['disabled'] === true) return 'this command does not wait for an install'
  return (await mayInvoke(client, serverUpdate)) ? null : 'your role could not undo a failed install'
}

/** Takes the default back from a server that is disabled or that no node can take, because nobody would see it fail. */
export async function declineUntriedInstall(invocation: ServerInvocation, server: Server): Promise<Server> {
  const { terminal, client, name } = invocation
  const isIdle = server.disabled || (server.replicas.length === 0 && server.pending?.blocked === true)
  const isUntried = uploadKeysOf(server.definition ?? {})?.['install'] === true && !server.package?.dependencies
  if (!isIdle || !isUntried || !hasDefaultInstall(invocation) || !(await mayInvoke(client, serverUpdate))) return server
  const changed = await client.call(serverUpdate, { name, package: { install: false }, force: true })
  sayDeclined(terminal, name, 'no node can try an install now')
  return changed
}

export function sayDeclined(terminal: Terminal, name: string, why: string): void {
  const advice = 'to install its dependencies once instead, use --install'
  say(terminal, `server ${name} runs uv on each node, because ${why}; ${advice}`)
}

/** Returns the server without its install. Throws that install's error if the server fails that way too. */
export async function startWithoutInstall(
  invocation: ServerInvocation,
  before: Server,
  install: InstallView,
): Promise<Server> {
  const { terminal, client, options, name } = invocation
  const setInstall = (isOn: boolean): Promise<unknown> =>
    client.call(serverUpdate, { name, package: { install: isOn }, force: true })
  // The node's error ends with the advice that this function follows.
  const failed = { ...install, error: install.error?.replace(/; to run uv itself .*$/, '') ?? null }
  const retry = `after you have fixed the install, run: ${onward(terminal, options, `server update ${name} --install`)}`
  if (!(await mayInvoke(client, serverUpdate))) throw installFailure(invocation, install, 'it cannot start')
  say(terminal, 'the install has failed; trying uv run itself, as with --no-install')
  await setInstall(false)
  const server = await settled(invocation).catch((error: unknown) => {
    warn(terminal, `server ${name} now runs uv on each node; ${retry}`)
    throw error
  })
  // One that is still starting may have a large download.
  if (!server.isServing && server.status !== 'starting') {
    await setInstall(true)
    const [replica] = server.replicas
    say(terminal, oneLine(`that has not started either (${replica?.reason ?? server.status}), so the install stays on`))
    if (options.json) printJson(terminal, before)
    throw installFailure(invocation, failed, 'it cannot start')
  }
  printInstallOutput(terminal, failed)
  const effect = 'runs uv on each node, so a failover needs the package index and may change versions'
  const warning = oneLine(`server ${name} ${effect}; its install has failed: ${failed.error}; ${retry}`)
  warn(terminal, warning)
  invocation.onFallback?.(warning)
  return server
}
