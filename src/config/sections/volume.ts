/** The `volume` key of a stdio server, and what it implies for the other keys. */
import { z } from 'zod'
import {
  hasUserVolumes,
  volumeOwners,
  volumeReference,
  volumeVariable,
  type VolumeSettings,
} from '../../model/server/volume.ts'
import { flag, optionalBytes, structure, textList } from '../keys.ts'
import type { ServerConfig } from '../server-schema.ts'
import type { Source } from '../source.ts'

const bytesMaxDefaults = { server: 256 * 2 ** 20, principal: 64 * 2 ** 20, total: 8 * 2 ** 30 }
const patternsMax = 64

const settings = z.strictObject({
  bytesMax: optionalBytes({
    min: 1024,
    max: 16 * 2 ** 30,
    about: "limit on the size of the volume's files; 256 MiB if omitted, or 64 MiB for each user",
  }),
  per: z
    .enum(volumeOwners)
    .nullable()
    .default(null)
    .describe('Whose volume it is: that of the `server` (the default), or one for each `principal`.'),
  totalBytesMax: optionalBytes({
    min: 1024,
    max: 2 ** 42,
    about: "limit on the size of all users' volumes together; 8 GiB if omitted",
  }),
  home: flag({ default: false, about: "make the volume the server's $HOME" }),
  tmp: flag({
    default: true,
    about: "keep a sandbox's /tmp in the volume, if that is the home; otherwise it is in memory",
  }),
  exclude: textList({
    about: 'paths in the volume that are not stored, such as caches',
    expected: 'a list of relative paths in which *, ? and ** are wildcards, for example [cache/**, "**/*.log"]',
    test: isPattern,
  }),
})

/** Refuses the syntax of other pattern languages, which would silently match nothing. */
function isPattern(text: string): boolean {
  const names = text.replace(/\/$/, '').split('/')
  const isName = (name: string): boolean => name === '**' || !/^\.{0,2}$|\*\*/.test(name)
  return text.length <= 256 && !/^[!~]|[[\]{}\\]/.test(text) && names.every(isName)
}

/** An entry without the newer keys must yield what earlier releases derive from it. */
function withoutUnset({ bytesMax, per, totalBytesMax, home, tmp, exclude }: z.output<typeof settings>): VolumeSettings {
  const total = totalBytesMax ?? (per === 'principal' ? bytesMaxDefaults.total : null)
  return {
    bytesMax: bytesMax ?? bytesMaxDefaults[per ?? 'server'],
    ...(per !== null && { per }),
    ...(total !== null && { totalBytesMax: total }),
    ...(home && { home }),
    ...(!tmp && { tmp }),
    ...(exclude.length > 0 && { exclude }),
  }
}

const fromFlag = (value: unknown): unknown => (value === true ? {} : value === false ? null : value)

export const volumeKey = structure(z.preprocess(fromFlag, settings.transform(withoutUnset).nullable()).default(null), {
  about: `a replicated directory, at ${volumeReference}, that follows the server from node to node; with per: principal, one for each user`,
  expected:
    'true, false or a map such as {bytesMax: 256MiB, home: true, exclude: [cache/**], per: principal, totalBytesMax: 8GiB}, with a bytesMax from 1KiB to 16GiB, and server or principal for per',
})

/** Whether a value of the configuration may refer to the volume. */
export function mayReferToVolume([section, , key]: readonly (string | number)[]): boolean {
  return section === 'mcpServers' && (key === 'args' || key === 'env' || key === 'cwd')
}

/**
 * Checks the keys that a volume affects, and sets those that it implies. A shared volume means one exclusive replica. A
 * volume for each user means a process for each user.
 */
export function checkVolume(path: readonly string[], server: ServerConfig, source: Source): void {
  const { volume, command, placement, isolation, args, env, cwd } = server
  if (volume === null) {
    if ([...args, ...Object.values(env), cwd].some((text) => text?.includes(volumeReference)))
      source.reject(path, `uses ${volumeVariable} but has no volume; add "volume: true"`)
    return
  }
  if (command === null) return source.reject([...path, 'volume'], 'needs a server with a command; remove it')
  if (volume.home && 'HOME' in env)
    source.reject([...path, 'env', 'HOME'], 'volume.home makes the volume the home; remove one of the two keys')
  if ((volume.exclude?.length ?? 0) > patternsMax)
    source.reject([...path, 'volume', 'exclude'], `has more than ${patternsMax} patterns; combine them with wildcards`)
  if (hasUserVolumes(server)) {
    if (isolation === 'shared' || isolation === 'session')
      source.reject([...path, 'isolation'], 'a volume for each user needs a process for each user; set it to principal')
    server.isolation = 'principal'
    return
  }
  if (volume.totalBytesMax !== undefined)
    source.reject(
      [...path, 'volume', 'totalBytesMax'],
      'applies only with "per: principal"; remove it, or use bytesMax',
    )
  if ((placement.replicas ?? 1) !== 1)
    source.reject([...path, 'placement', 'replicas'], 'a server with a volume has one replica; remove this key')
  if (isolation === 'session' || isolation === 'principal')
    source.reject(
      [...path, 'isolation'],
      'a server with a volume runs one process for all sessions and principals; remove this key, or give each user a volume with volume.per: principal',
    )
  server.placement = { ...placement, replicas: 1, exclusive: true }
}
