/**
 * A server's entry names an uploaded package by its digest, and anyone with `read` can learn a digest. That must not be
 * enough to run, and so to read, somebody else's files. This file tells whether a caller has sent the upload itself.
 */
import { pendingUpload } from '../../../model/server/upload.ts'
import { isObject } from '../../../std/is-object.ts'
import type { Registry } from '../../servers/registry/registry.ts'
import { historyOf } from '../../servers/registry/state/versions.ts'
import type { Entry } from './core/server-rule.ts'

export function uploadOf({ package: settings }: Entry): string | undefined {
  const upload = isObject(settings) ? settings['upload'] : undefined
  return typeof upload === 'string' ? upload : undefined
}

/**
 * An upload from before feature level 5 has no record of its sender. It belongs to the principal that first gave it to
 * a server.
 */
export function isUploadOf({ packages, entries, state }: Registry, digest: string, caller: string | null): boolean {
  if (digest === pendingUpload) return true
  const senders = packages?.tables.uploads.get(digest)?.by
  if (senders !== undefined) return Boolean(caller) && senders.includes(caller ?? '')
  const isFirstUser = [...entries.values()].flatMap(({ name, source, policy }) => {
    if (source !== 'api') return policy.package?.upload === digest ? [false] : []
    const history = historyOf(state.tables, name)
    const first = history.find(({ registration }) => registration.policy.package?.upload === digest)
    // The oldest version that is left may only have kept the upload.
    return first === undefined ? [] : [first.by === caller && (first.version === 1 || first !== history[0])]
  })
  return isFirstUser.length > 0 && isFirstUser.every(Boolean)
}
