/** Saves the first admin's key as the CLI's login. Under sudo, it is saved for the user who ran the command. */
import { execFileSync } from 'node:child_process'
import { keyFields, SavedLogins } from '../../saved-logins.ts'
import type { Terminal } from '../../printers/terminal.ts'

export type AdminLogin = { readonly url: string; readonly ca: string; readonly key: string }

/** Returns the files that have the login. Root gets it too, so that commands work with and without sudo. */
export async function saveAdminLogin({ env }: Terminal, login: AdminLogin): Promise<string[]> {
  const files = [await save(SavedLogins.require(env), login)]
  const [uid, gid] = [Number(env['SUDO_UID']), Number(env['SUDO_GID'])]
  if (process.getuid?.() !== 0 || !(uid > 0) || !(gid >= 0)) return files
  const home = execFileSync('getent', ['passwd', String(uid)], { encoding: 'utf8' }).split(':')[5]
  // As that user, so that the files are theirs, and no link in their home can redirect a write by root.
  process.setegid?.(gid)
  process.seteuid?.(uid)
  try {
    return [await save(SavedLogins.require({ HOME: home }), login), ...files]
  } finally {
    process.seteuid?.(0)
    process.setegid?.(0)
  }
}

async function save(store: SavedLogins, { url, ca, key }: AdminLogin): Promise<string> {
  const login = { urls: [url], members: [], principal: 'key:admin', isDefault: true, followsMembers: true }
  await store.update(url, () => ({ ...login, ...store.saveCa(ca), ...keyFields(key) }))
  return store.file
}
