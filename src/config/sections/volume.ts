/** The `volume` key of a stdio server, and what it implies for the other keys. */
import { z } from 'zod'
import { volumeReference, volumeVariable } from '../../model/volume.ts'
import { optionalBytes, structure } from '../keys.ts'
import type { ServerConfig } from '../server-schema.ts'
import type { Source } from '../source.ts'

const bytesMaxDefault = 256 * 2 ** 20

const settings = z.strictObject({
  bytesMax: optionalBytes({ min: 1024, max: 16 * 2 ** 30, about: "limit on the size of the volume's files" }).transform(
    (bytes) => bytes ?? bytesMaxDefault,
  ),
})

const fromFlag = (value: unknown): unknown => (value === true ? {} : value === false ? null : value)

export const volumeKey = structure(z.preprocess(fromFlag, settings.nullable()).default(null), {
  about: `a replicated directory, at ${volumeReference}, that follows the server from node to node`,
  expected: 'true, false or a map such as {bytesMax: 256MiB}, with a size from 1KiB to 16GiB',
})

/** Whether a value of the configuration may refer to the volume. */
export function mayReferToVolume([section, , key]: readonly (string | number)[]): boolean {
  return section === 'mcpServers' && (key === 'args' || key === 'env' || key === 'cwd')
}

/** Also gives a server with a volume its one shared, exclusive replica. */
export function checkVolume(path: readonly string[], server: ServerConfig, source: Source): void {
  const { volume, command, placement, isolation, args, env, cwd } = server
  if (volume === null) {
    if ([...args, ...Object.values(env), cwd].some((text) => text?.includes(volumeReference)))
      source.reject(path, `uses ${volumeVariable} but has no volume; add "volume: true"`)
    return
  }
  if (command === null) return source.reject([...path, 'volume'], 'needs a server with a command; remove it')
  if ((placement.replicas ?? 1) !== 1)
    source.reject([...path, 'placement', 'replicas'], 'a server with a volume has one replica; remove this key')
  if (isolation === 'session' || isolation === 'principal')
    source.reject(
      [...path, 'isolation'],
      'a server with a volume runs one process for all sessions and principals; remove this key',
    )
  server.placement = { ...placement, replicas: 1, exclusive: true }
}
