/**
 * Lets root administer the cluster from any machine that has the service, without a login. That is no new right, because
 * root can add a key to the node's file. model/identity/machine-key.ts has the cluster's side.
 */
import { existsSync } from 'node:fs'
import { defaultUrl } from './cluster-address.ts'
import { warn, type Terminal } from './printers/terminal.ts'
import { SavedLogins } from './saved-logins.ts'

/** It lies outside the node's folders, whose user could otherwise read or replace it. Servers can run as that user. */
export const machineKeyFile = '/etc/quorate-admin/key'

/** Whether this process can read the machine's key, and the environment names no other. */
export function hasMachineKey({ env }: Terminal): boolean {
  return process.geteuid?.() === 0 && !env['QUORATE_API_KEY']?.trim() && existsSync(machineKeyFile)
}

/** How the operator calls this program with the machine's key. Null if `sudo` would not use that key. */
export function selfWithMachineKey(terminal: Terminal): string | null {
  return hasMachineKey(terminal) && SavedLogins.of(terminal.env)?.default === undefined ? `sudo ${terminal.self}` : null
}

/**
 * The start of a command that needs admin rights. A machine that has joined has no saved login, so a service's machine
 * uses its own admin key, which works even after the CA has changed.
 */
export function adminSelf(terminal: Terminal, isService: boolean): string {
  return (isService ? selfWithMachineKey(terminal) : null) ?? terminal.self
}

/** How the operator calls this program for a command that needs no key, or that runs on another machine. */
export function selfWithoutKey({ self }: Terminal): string {
  return self.replace(/^sudo /, '')
}

/** How the operator calls this program to reach the same files as this command. */
export function selfWithSameFiles({ self, env }: Terminal): string {
  return env['SUDO_UID'] === undefined ? self : `sudo ${self}`
}

/**
 * A schedule or webhook runs with the rights of whoever applied its workflow. This warns if that was the machine's key,
 * which ends when this node is removed.
 */
export function warnOfMachineTriggers(terminal: Terminal, workflows: readonly string[]): void {
  if (terminal.machineLogin === undefined || workflows.length === 0) return
  warn(
    terminal,
    `the schedule or webhook of ${workflows.join(', ')} runs with this machine's admin key, so its calls are denied once this node is removed or replaced; to avoid that, apply it with a login or a key of your own`,
  )
}

/** A run keeps the rights of whoever started it, also while it waits. */
export function warnOfMachineRun(terminal: Terminal): void {
  if (terminal.machineLogin === undefined) return
  warn(
    terminal,
    "this run uses this machine's admin key, so it cannot finish if this node is removed or lost first; start long runs with a login or a key of your own",
  )
}

/**
 * Returns the terminal with the machine's login, if the command goes to this node and has no other credential that can
 * work. The commands that it suggests then begin with `sudo`, because they need that key too.
 */
export async function withMachineLogin(terminal: Terminal, givenUrl: string | undefined): Promise<Terminal> {
  if (!hasMachineKey(terminal)) return terminal
  const { env } = terminal
  const url = givenUrl ?? env['QUORATE_URL']
  const logins = SavedLogins.of(env)
  const saved = url === undefined ? (logins?.default ?? logins?.find(defaultUrl)) : logins?.find(url)
  const { isLockedOut, readMachineLogin } = await import('./offline/service-address.ts')
  if (saved !== undefined && !(await isLockedOut(terminal, saved))) return terminal
  const machineLogin = await readMachineLogin(env, url)
  return machineLogin === undefined ? terminal : { ...terminal, machineLogin, self: `sudo ${terminal.self}` }
}
