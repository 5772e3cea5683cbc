/**
 * The keys that the CLI and the dashboard write into a new server's entry. The API adds none, so an upgrade never changes what an
 * existing entry or program does. This file is part of the dashboard, and must stay small.
 */
import { isObject } from '../std/is-object.ts'
import { levelNeededBy } from './key-levels.ts'
import { isPackagedByDefault } from './launcher-command.ts'
import { volumeVariable } from './volume.ts'

type Entry = Readonly<Record<string, unknown>>

export type ClusterFacts = { readonly featureLevel: number; readonly authentication: boolean }

export function isCommand({ command, transport }: Entry): boolean {
  return (command ?? (isObject(transport) ? transport['command'] : null) ?? null) !== null
}

/** The keys to lay over a new entry. None overrides a choice that the entry makes. */
export function defaultKeys(entry: Entry, { featureLevel, authentication }: ClusterFacts): Entry {
  if (!isCommand(entry)) return {}
  const placement = entry['placement'] ?? {}
  // A volume and an exclusive placement both promise a single process.
  const isSingle = !!entry['volume'] || (isObject(placement) && placement['exclusive'] === true)
  const ifUnset = (key: string, value: unknown): Entry | false =>
    entry[key] === undefined && isAllowed({ [key]: value }, featureLevel) && { [key]: value }
  return {
    // Copies of a stdio server do not share their state.
    ...(isObject(placement) && placement['replicas'] === undefined && { placement: { ...placement, replicas: 1 } }),
    ...(isPackagedByDefault(entry) && ifUnset('package', true)),
    ...(authentication && !isSingle && ifUnset('isolation', 'principal')),
  }
}

/** `package: false` only declines the default. It is not sent, because an older node knows no such key. */
export function withoutOptOut<Keys extends Entry>(entry: Keys): Keys {
  const { package: given, ...others } = entry
  return given === false ? (others as Keys) : entry
}

/**
 * The `volume` key of a server that is given one. A server that is never told of the directory gets it as its home. `entries` are
 * the new entry, and the one that it changes.
 */
export function defaultVolume(entries: readonly Entry[], featureLevel: number): true | { home: true } {
  const isTold = entries.some(({ args, env, cwd, transport }) =>
    new RegExp(`${volumeVariable}|"HOME":`).test(JSON.stringify([args, env, cwd, transport])),
  )
  const volume = { home: true } as const
  return !isTold && isAllowed({ volume }, featureLevel) ? volume : true
}

const isAllowed = (keys: Entry, featureLevel: number): boolean => featureLevel >= (levelNeededBy(keys)?.level ?? 1)
