/**
 * `--set volume.KEY` changes a setting of a volume. In an entry, a map without `per` is the team's volume, so sending the
 * setting alone would also make all users share their data. This file gives it the volume that it is meant for.
 */
import { serverShow } from '../../../features/servers/management/operations.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { defaultVolume, isCommand, userVolumeKeys } from '../../../model/server/server-defaults.ts'
import { isObject } from '../../../std/is-object.ts'
import type { Invocation } from '../../node-command.ts'
import type { EntryOptions } from './server-entry.ts'

type Entry = Readonly<Record<string, unknown>>

/** `entry` is a new entry or a patch, whose `volume` has only come from `--set`. */
export async function withVolumeAroundSettings(
  { client, name, options }: Pick<Invocation, 'client'> & { readonly name: string; readonly options: EntryOptions },
  entry: Entry,
  verb: 'add' | 'update',
): Promise<Entry> {
  const { volume: settings, ...others } = entry
  if (!isObject(settings) || options.userVolumes) return entry
  const isOnlyRemoval = Object.values(settings).every((value) => value === null)
  if (options.stateless && !isOnlyRemoval)
    throw new OperatingError('bad-request', '--stateless is for a server without a volume; remove it, or --set volume')
  const stored = (verb === 'update' ? (await client.call(serverShow, { name })).definition : null) ?? {}
  // `--stateful` gives each user a volume, also in place of the team's.
  if (stored['volume'] && !options.stateful && !options.stateless) return entry
  if (isOnlyRemoval) return others
  if ('url' in entry || (verb === 'update' && !isCommand({ ...stored, ...entry }))) return entry
  if (isForTeam(entry, stored, settings))
    return { ...entry, volume: { ...defaultVolume([entry, stored], settings), ...settings } }
  const { volume, ...keys } = userVolumeKeys(entry, stored)
  // `--stateful` writes the other keys.
  return { ...(!options.stateful && keys), ...entry, volume }
}

/** Whether another choice has already given all users one process. */
function isForTeam(entry: Entry, stored: Entry, settings: Entry): boolean {
  if ('per' in settings) return settings['per'] !== 'principal'
  const placements = [entry, stored].map(({ placement }) => (isObject(placement) ? placement : {}))
  const isExclusive = placements.find((each) => 'exclusive' in each)?.['exclusive'] === true
  return isExclusive || (entry['isolation'] ?? 'principal') !== 'principal'
}
