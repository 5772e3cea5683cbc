/** A volume as the API shows it. */
import { hasSharedVolume, type VolumeSettings } from '../../../model/server/volume.ts'
import type { VolumeView } from './operations.ts'
import type { VolumeRecord } from './state.ts'

/** The record is missing until the server first starts, and the settings after it was removed. */
export function volumeView(record: VolumeRecord | undefined, settings: VolumeSettings | null | undefined): VolumeView {
  return {
    bytes: record?.bytes ?? 0,
    bytesMax: settings?.bytesMax ?? null,
    entries: record?.entries ?? 0,
    checkpointAt: record?.changedAt ?? null,
    node: record?.node ?? null,
    full: record?.problem?.isFull ?? false,
    problem: record?.problem?.message ?? null,
  }
}

/** The volume that all callers share. A server with user volumes does not use it. */
export function sharedVolumeView(
  record: VolumeRecord | undefined,
  server: { readonly volume?: VolumeSettings | null } | undefined,
): VolumeView {
  return volumeView(record, hasSharedVolume(server) ? server?.volume : null)
}
