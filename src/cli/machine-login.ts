/**
 * Lets root administer the cluster from any machine that has the service, without a login. That is no new right, because
 * root can add a key to the node's file. model/identity/machine-key.ts has the cluster's side.
 */
import { existsSync } from 'node:fs'
import { defaultUrl } from './cluster-address.ts'
import type { Terminal } from './printers/terminal.ts'
import { SavedLogins } from './saved-logins.ts'

/** It lies outside the node's folders, whose user could otherwise read or replace it. Servers can run as that user. */
export const machineKeyFile = '/etc/quorate-admin/key'

/** Returns the terminal with the machine's login, if the command has no other credential and goes to this node. */
export async function withMachineLogin(terminal: Terminal, givenUrl: string | undefined): Promise<Terminal> {
  const { env } = terminal
  if (process.geteuid?.() !== 0 || env['QUORATE_API_KEY']?.trim() || !existsSync(machineKeyFile)) return terminal
  const url = givenUrl ?? env['QUORATE_URL']
  const logins = SavedLogins.of(env)
  if (url === undefined && logins?.default !== undefined) return terminal
  if (logins?.find(url ?? defaultUrl) !== undefined) return terminal
  const { readMachineLogin } = await import('./offline/service-address.ts')
  const machineLogin = await readMachineLogin(env, url)
  return machineLogin === undefined ? terminal : { ...terminal, machineLogin }
}
