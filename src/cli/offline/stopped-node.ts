/**
 * The entry point of every command that works on the files of a stopped node. Such a command runs when something is
 * already broken, and often as root. So it reads only the keys that it needs from the node's file, opens the operator's
 * inputs first (input.ts), and does the rest as the owner of the data directory (owner.ts).
 */
import { existsSync } from 'node:fs'
import path from 'node:path'
import { configBytesMax, unreadableConfig } from '../../config/files.ts'
import { readNodeKeys, type FileText, type NodeKeys } from '../../config/needed-keys.ts'
import type { Environment } from '../../config/variables.ts'
import { OperatingError } from '../../model/operating-error.ts'
import { decodeText } from '../../std/text/decode-text.ts'
import { usualFile } from '../config-file.ts'
import { shellWord } from '../printers/terminal.ts'
import { variablesIn } from './environment-file.ts'
import { returnToOwner } from './hand-over.ts'
import { readInput } from './input.ts'
import { nearestOwnerOf, ownerOf, resolveLinks, type Owner } from './owner.ts'

export const servicePlace = { dir: '/etc/quorate', dataDir: '/var/lib/quorate' } as const
export const serviceFile = path.join(servicePlace.dir, usualFile)

export type StoppedNode = {
  readonly dataDir: string
  /** Give it to `asOwner` for all work in the data directory. */
  readonly owner: Owner
  readonly keys: NodeKeys
  /** An absolute path. Null if the command has only flags and variables. */
  readonly configFile: string | null
  readonly isService: boolean
}

type Request = {
  readonly file: string | null
  /** From `--data-dir`. */
  readonly dataDir: string | undefined
  /** The keys without which the command would do the wrong thing, besides `node.dataDir`. */
  readonly needs: readonly string[]
}

export async function openStoppedNode(
  env: Environment,
  { file, dataDir: given, needs }: Request,
): Promise<StoppedNode> {
  const configFile = file === null ? null : path.resolve(file)
  // Its owner may replace the file at any moment, so ask first who that is.
  const author = file === null || given !== undefined ? null : authorOf(file)
  const keys = readNodeKeys(file === null ? null : await readNodeFile(file), {
    env: await environmentFor(configFile, env),
    flags: given === undefined ? [] : [{ key: 'node.dataDir', flag: '--data-dir', value: given }],
    needs: ['node.dataDir', ...needs],
  })
  const { dataDir } = keys.node
  const isService = path.resolve(dataDir) === servicePlace.dataDir
  if (file !== null && given === undefined) refuseUncertainPlace(file, dataDir)
  const owner = nearestOwnerOf(dataDir)
  if (author !== null && !isService && author.uid !== owner?.uid)
    throw new OperatingError(
      'bad-request',
      `${file} belongs to the user with id ${author.uid}, but names the data directory ${dataDir}, which does not; if that is the node's directory, add --data-dir ${shellWord(dataDir)}`,
    )
  if (owner !== null) returnToOwner(dataDir, owner)
  return { dataDir, owner, keys, configFile, isService }
}

/** Throws `bad-config`. */
export async function readNodeFile(file: string): Promise<FileText> {
  try {
    return { file, text: decodeText(await readInput(file, configBytesMax)) }
  } catch (error) {
    throw unreadableConfig(file, error)
  }
}

/** The unit gives the service the variables of this file, which `sudo` knows nothing about. */
export async function environmentFor(configFile: string | null, env: Environment): Promise<Environment> {
  if (configFile !== serviceFile) return env
  // systemd makes this folder while a unit with `LoadCredential=` runs.
  const credentials = '/run/credentials/quorate.service'
  const ofUnit = existsSync(credentials) ? { CREDENTIALS_DIRECTORY: credentials } : {}
  return { ...ofUnit, ...(await variablesIn(path.join(servicePlace.dir, 'environment'))), ...env }
}

/** The user other than root who decides what the file says. */
function authorOf(file: string): Owner {
  if (process.geteuid?.() !== 0) return null
  const [linkOwner] = resolveLinks(file).linkOwners
  return linkOwner ?? ownerOf(file) ?? (path.resolve(file) === serviceFile ? ownerOf(servicePlace.dir) : null)
}

/** Refuses where the node may keep its data elsewhere, because a repair beside its data would seem to succeed. */
function refuseUncertainPlace(file: string, dataDir: string): void {
  const isElsewhere = path.resolve(file) === serviceFile && path.resolve(dataDir) !== servicePlace.dataDir
  if (isElsewhere && existsSync(servicePlace.dataDir))
    throw new OperatingError(
      'bad-request',
      `${file} names the data directory ${dataDir}, but the systemd unit uses ${servicePlace.dataDir}; choose one with --data-dir`,
    )
}
