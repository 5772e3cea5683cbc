/**
 * Gets the admin key with which `install` talks to its cluster, and makes one on a machine from release 0.10.0.
 *
 * A new key has a name of its own until the node has accepted it. So a key under the final name has worked once, and if
 * the cluster refuses it, an admin has ended it.
 */
import { randomBytes } from 'node:crypto'
import {
  chmodSync,
  chownSync,
  existsSync,
  readFileSync,
  realpathSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs'
import path from 'node:path'
import { authWhoami } from '../../../features/security/access/operations.ts'
import { accessState } from '../../../features/security/access/state.ts'
import { machineKeyName } from '../../../model/identity/machine-key.ts'
import { describeError, OperatingError } from '../../../model/operating-error.ts'
import { sha256Hex } from '../../../std/hash.ts'
import { realFiles, syncFolder } from '../../../std/os/files.ts'
import { namesInWords } from '../../../std/text/short-list.ts'
import { clientAt } from '../../client.ts'
import { machineKeyFile } from '../../machine-login.ts'
import { asOwner, ownerOf } from '../../offline/owner.ts'
import { readNodeFile, serviceFile, servicePlace } from '../../offline/stopped-node.ts'
import { say, warn, type Terminal } from '../../printers/terminal.ts'
import { requestReload } from '../../supervisor.ts'
import { writePrivateFile } from '../setup/place.ts'
import { settingsThatWouldWin, withKeyEntry, type Declared } from './key-entry.ts'
import type { NodeAddress } from './node-access.ts'
import { readStoredState } from './stored-state.ts'
import { hasReloadedSince, startedAt } from './systemd.ts'
import { waitFor } from './waiting.ts'

const pendingFile = `${machineKeyFile}.pending`
const reloadSocket = '/run/quorate/reload.sock'
const limitMs = 60_000
const byHand = 'to upgrade without a key, one machine at a time, first run: sudo systemctl stop quorate'

export function storedKey(file: string = machineKeyFile): string | undefined {
  return existsSync(file) ? readFileSync(file, 'utf8').trim() : undefined
}

/** Undefined in a cluster without authentication, where a first key would turn it on for good. */
export async function adminKey(terminal: Terminal, address: NodeAddress): Promise<string | undefined> {
  if (await isAccepted(terminal, address, undefined)) return undefined
  const stored = storedKey()
  if (stored !== undefined) {
    if (await isAccepted(terminal, address, stored)) return stored
    throw refusedKey(machineKeyFile)
  }
  const pending = storedKey(pendingFile)
  const { text } = await readNodeFile(serviceFile)
  const key = pending !== undefined && text.includes(sha256Hex(pending)) ? pending : await addKey(terminal, text)
  await reload(terminal)
  if (!(await isAccepted(terminal, address, key))) throw refusedKey(pendingFile)
  renameSync(pendingFile, machineKeyFile)
  await syncFolder(realFiles, path.dirname(machineKeyFile))
  say(terminal, `made an admin key for this machine, in ${machineKeyFile}; "sudo quorate" uses it`)
  return key
}

function refusedKey(file: string): OperatingError {
  return new OperatingError(
    'unauthenticated',
    `the cluster refuses this machine's admin key, which was revoked or has left the node's file, so the node was not upgraded; to get a new key, delete ${file}, and run this command again`,
  )
}

async function isAccepted(terminal: Terminal, { url, ca }: NodeAddress, apiKey: string | undefined): Promise<boolean> {
  const client = clientAt(terminal, { urls: [url], ca, ...(apiKey !== undefined && { apiKey }) })
  let accepts = false
  const ask = async (): Promise<null> => {
    try {
      const { authentication } = await client.call(authWhoami, {})
      accepts = apiKey !== undefined || !authentication
    } catch (error) {
      if (!(error instanceof OperatingError) || error.code !== 'unauthenticated') throw error
    }
    return null
  }
  let problem: string | null
  try {
    problem = await waitFor(ask, { limitMs, signal: terminal.interrupted })
  } finally {
    await client.close()
  }
  if (problem === null) return accepts
  throw new OperatingError(
    'connection-failed',
    `the service runs, but its node does not answer, so it was not upgraded: ${problem}\ninstall connects to advertise.http of ${serviceFile} if the node has a certificate of your own; to upgrade it regardless, first run: sudo systemctl stop quorate`,
  )
}

async function addKey(terminal: Terminal, text: string): Promise<string> {
  // This throws for a link of the node's user that leads to somebody else's file.
  const fileOwner = ownerOf(serviceFile)
  const { mtimeMs } = statSync(serviceFile)
  if (mtimeMs > (await startedAt()) && !(await hasReloadedSince(mtimeMs)))
    throw noKey(
      `${serviceFile} was edited at ${new Date(mtimeMs).toISOString()}, after the node last read it, and the reload would apply that edit too`,
      'check the file, run "sudo systemctl reload quorate", and run this command again; if the edit needs a new variable, restart the service instead',
    )
  const { node, declared } = await readDeclarations(terminal)
  const conflicts = settingsThatWouldWin(declared, node).map(({ key, node: other }) => `${key} of ${other}`)
  if (conflicts.length > 0)
    throw noKey(
      `the auth section of ${serviceFile} would then be the newest, and replace ${namesInWords(conflicts)}`,
      'give both files the same values, run "sudo systemctl reload quorate", and run this command again',
    )
  const key = randomBytes(32).toString('hex')
  const edited = withKeyEntry(text, { name: machineKeyName(node), sha256: sha256Hex(key), roles: ['admin'] })
  if (edited === null)
    throw noKey(
      `${serviceFile} has no auth section in plain YAML`,
      'write that section without anchors, run "sudo systemctl reload quorate", and run this command again',
    )
  writePrivateFile(pendingFile, `${key}\n`)
  await syncFolder(realFiles, path.dirname(pendingFile))
  const file = realpathSync(serviceFile)
  const owner = ownerOf(path.dirname(file)) ?? (file === serviceFile ? null : (ownerOf(servicePlace.dir) ?? fileOwner))
  await asOwner(owner, () => replaceFile(file, edited)).catch((error: unknown) => {
    throw noKey(
      `${serviceFile} cannot be changed: ${describeError(error)}`,
      'remove the cause, and run this command again',
    )
  })
  return key
}

function noKey(cause: string, remedy: string): OperatingError {
  return new OperatingError(
    'conflict',
    `this machine needs an admin key in the node's file, but ${cause}; so the node was not upgraded\n${remedy}; ${byHand}`,
  )
}

/** Without a key, only the node's data can tell what the other nodes' files declare. */
async function readDeclarations(terminal: Terminal): Promise<{ node: string; declared: readonly Declared[] }> {
  let found = null as { node: string; declared: readonly Declared[] } | null
  const read = async (): Promise<string | null> => {
    found = await readStoredState(servicePlace.dataDir, ({ facts, state }) => ({
      node: facts.nodeId,
      declared: state.modules.tables(accessState).declarations.entries(),
    }))
    return found === null ? 'it has no log' : null
  }
  const problem = await waitFor(read, { limitMs, signal: terminal.interrupted })
  if (found !== null) return found
  throw noKey(`its data cannot be read: ${problem}`, 'remove the cause, and run this command again')
}

/** Keeps the file's mode, and if root writes it, its owner. */
async function replaceFile(file: string, text: string): Promise<void> {
  const { mode, uid, gid } = statSync(file)
  const temporary = `${file}.new`
  rmSync(temporary, { force: true })
  writeFileSync(temporary, text, { mode: 0o600, flag: 'wx', flush: true })
  if (process.geteuid?.() === 0) chownSync(temporary, uid, gid)
  chmodSync(temporary, mode & 0o777)
  renameSync(temporary, file)
  await syncFolder(realFiles, path.dirname(file))
}

async function reload(terminal: Terminal): Promise<void> {
  try {
    // The socket's folder belongs to the node's user.
    const { added, changed, removed, settings } = await asOwner(ownerOf(path.dirname(reloadSocket)), () =>
      requestReload(reloadSocket, AbortSignal.timeout(limitMs)),
    )
    const others = [...added, ...changed, ...removed].map((name) => `server ${name}`)
    others.push(...settings.filter((key) => key !== 'auth.apiKeys'))
    if (others.length > 0) warn(terminal, `the reload for the admin key has also changed ${namesInWords(others)}`)
  } catch (error) {
    // A setting that waits for a restart does not keep the key from being applied.
    if (error instanceof OperatingError && error.code === 'conflict') return warn(terminal, error.message)
    throw noKey(`the node does not reload it: ${describeError(error)}`, 'remove the cause, and run this command again')
  }
}
