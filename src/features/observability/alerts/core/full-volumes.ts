/** The `volume_full` and `volume_failing` alert rules. */
import type { Condition } from './tracker.ts'
import type { VolumeView } from '../../../servers/volumes/operations.ts'
import { limits, sizeText } from '../../../servers/volumes/core/image.ts'

export function volumesFull(
  volumes: readonly (readonly [string, VolumeView])[],
  thresholdPercent: number,
): Condition[] {
  return volumes.flatMap(([server, { bytes, bytesMax, entries, full, problem }]): Condition[] => {
    const alert = (text: string): Condition[] => [
      { rule: 'volume_full', subject: server, message: `server ${server} ${text}` },
    ]
    if (bytesMax === null) return []
    if (full) return alert(`cannot store writes: ${problem}`)
    if (bytes * 100 >= bytesMax * thresholdPercent)
      return alert(`uses ${sizeText(bytes)} of the ${sizeText(bytesMax)} of its volume`)
    if (entries * 100 < limits.entries * thresholdPercent) return []
    return alert(`has ${entries} of at most ${limits.entries} files in its volume`)
  })
}

export function volumesFailing(volumes: readonly (readonly [string, VolumeView])[]): Condition[] {
  return volumes.flatMap(([server, { bytesMax, full, problem }]): Condition[] =>
    bytesMax === null || full || problem === null
      ? []
      : [{ rule: 'volume_failing', subject: server, message: `server ${server} cannot store writes: ${problem}` }],
  )
}
