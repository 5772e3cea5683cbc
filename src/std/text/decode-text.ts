import { legacyHookDecode } from '@exodus/bytes/encoding-lite.js'

/**
 * Decodes a text file: UTF-8, or UTF-16 if a byte order mark says so. Invalid bytes become U+FFFD, so that the caller
 * can tolerate them in a comment and reject them in a value. Throws if the bytes are no text at all.
 */
export function decodeText(bytes: Uint8Array): string {
  const text = legacyHookDecode(bytes)
  if (text.slice(0, 2).includes('\0'))
    throw new Error('it has zero bytes, as UTF-16 without a byte order mark does; save it as UTF-8')
  return text
}
