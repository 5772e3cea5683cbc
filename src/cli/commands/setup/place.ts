/** Where `create` and `join` put a node's files, and with whose rights. */
import { existsSync, mkdirSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { clusterCertificateFile } from '../../../config/cluster-certificate.ts'
import { originFile } from '../../../config/origin.ts'
import { machineProblems } from '../../../process/machine-check.ts'
import { usualFile } from '../../config-file.ts'
import { returnToOwner } from '../../offline/hand-over.ts'
import { nearestOwnerOf, ownerOf, type Owner } from '../../offline/owner.ts'
import { servicePlace } from '../../offline/stopped-node.ts'
import { warn, type Terminal } from '../../printers/terminal.ts'
import { checkWritable } from './machine-checks.ts'
import { checkService } from './service.ts'
import { badUsage } from './setup-options.ts'

export type Place = {
  readonly dir: string
  readonly configFile: string
  readonly dataDir: string
  readonly isService: boolean
  /** For `asOwner`. They differ on a service's new disk, which belongs to root until the service starts. */
  readonly owners: { readonly dir: Owner; readonly dataDir: Owner }
}

export const usualDir = 'quorate-node'

/** Also checks that this machine can run a node there. */
export function placeOf(terminal: Terminal, given: string | undefined, isService: boolean): Place {
  if (isService && given !== undefined && path.resolve(given) !== servicePlace.dir)
    throw badUsage(`a service keeps its files in ${servicePlace.dir} and ${servicePlace.dataDir}; omit the directory`)
  if (isService) checkService()
  const dir = isService ? servicePlace.dir : path.resolve(given ?? (isInNodeDir() ? '.' : usualDir))
  if (dir.includes('${')) throw badUsage('the path of the directory must not contain "${"; choose another')
  const place = isService ? placeOfService() : placeIn(dir)
  for (const each of [dir, place.dataDir]) checkWritable(each)
  if (place.owners.dataDir !== null) returnToOwner(place.dataDir, place.owners.dataDir)
  for (const problem of machineProblems(place.dataDir, terminal.env['PATH'])) warn(terminal, problem)
  return place
}

export function placeOfService(): Place {
  const { dir, dataDir } = servicePlace
  const owners = { dir: ownerOf(dir), dataDir: ownerOf(dataDir) }
  return { dir, configFile: path.join(dir, usualFile), dataDir, isService: true, owners }
}

/** A new node belongs to whoever runs the command, even in another user's folder. An earlier node keeps its user. */
function placeIn(dir: string): Place {
  const [configFile, dataDir] = [path.join(dir, usualFile), path.join(dir, 'data')]
  const owner = ownerOf(dataDir) ?? (existsSync(dataDir) ? null : ownerOf(configFile))
  const owners = { dir: owner === null ? null : nearestOwnerOf(dir), dataDir: owner }
  return { dir, configFile, dataDir, isService: false, owners }
}

/** `quorate start` is run in a node's directory. There, `create` and `join` must not make a second node inside it. */
function isInNodeDir(): boolean {
  const signs = [originFile(usualFile), clusterCertificateFile('data')]
  return existsSync(usualFile) && (path.basename(process.cwd()) === usualDir || signs.some((file) => existsSync(file)))
}

/** The node's file while `create` is not finished. It tells the next attempt that no node has used what it finds. */
export function pendingFileOf({ configFile }: Place): string {
  return `${configFile}.creating`
}

/** Only its owner can read the file, and a crash leaves either the old one or the new one. It follows no link. */
export function writePrivateFile(file: string, text: string): void {
  mkdirSync(path.dirname(file), { recursive: true, mode: 0o700 })
  rmSync(`${file}.new`, { force: true })
  writeFileSync(`${file}.new`, text, { mode: 0o600, flag: 'wx', flush: true })
  renameSync(`${file}.new`, file)
}
