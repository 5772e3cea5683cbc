/** Saves the first admin's key as the CLI's login. Under sudo, it is saved for the user who ran the command. */
import { copyFileSync } from 'node:fs'
import { userInfo } from 'node:os'
import { asideName } from '../../../features/cluster/backup/move-aside.ts'
import { describeError } from '../../../model/operating-error.ts'
import { asOwner } from '../../offline/owner.ts'
import { warn, type Terminal } from '../../printers/terminal.ts'
import { clusterUrl, keyFields, SavedLogins } from '../../saved-logins.ts'

export type AdminLogin = { readonly url: string; readonly ca: string; readonly key: string }

/** Returns the files that have the login. Root gets it too, so that commands work with and without sudo. */
export async function saveAdminLogin(terminal: Terminal, login: AdminLogin): Promise<string[]> {
  const { env } = terminal
  const [uid, gid] = [Number(env['SUDO_UID']), Number(env['SUDO_GID'])]
  if (process.getuid?.() !== 0 || !(uid > 0) || !(gid >= 0)) return [await save(terminal, env, login)]
  // `sudo -E` keeps the user's HOME and XDG_CONFIG_HOME, where root must not leave files of its own.
  const saveAtHome = (): Promise<string> => {
    const { homedir } = userInfo()
    const isOwn = env['HOME'] === homedir && (env['XDG_CONFIG_HOME'] ?? `${homedir}/`).startsWith(`${homedir}/`)
    return save(terminal, isOwn ? env : { HOME: homedir }, login)
  }
  const ofRoot = await saveAtHome()
  try {
    return [await asOwner({ uid, gid }, saveAtHome), ofRoot]
  } catch (error) {
    warn(terminal, `only root has the login, so run commands with sudo: ${describeError(error)}`)
    return [ofRoot]
  }
}

async function save(terminal: Terminal, env: Terminal['env'], { url, ca, key }: AdminLogin): Promise<string> {
  const store = SavedLogins.require(env)
  const login = { urls: [clusterUrl(url)], members: [], principal: 'key:admin', isDefault: true, followsMembers: true }
  if (store.find(url) !== undefined) {
    // It may be the only admin key of a cluster that still exists.
    const copy = `${store.file}.${asideName('create', Date.now())}`
    copyFileSync(store.file, copy)
    warn(terminal, `this replaces your login to an earlier cluster at ${url}; if you still need it, it is in ${copy}`)
  }
  await store.update(url, () => ({ ...login, ...store.saveCa(ca), ...keyFields(key) }))
  return store.file
}
