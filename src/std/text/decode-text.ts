/**
 * Decodes a text file as editors and shells save it: UTF-8 or UTF-16, with or without a byte order mark. Invalid bytes
 * become U+FFFD, so that the caller can tolerate them in a comment and reject them in a value.
 */
export function decodeText(bytes: Uint8Array): string {
  return new TextDecoder(encodingOf(bytes)).decode(bytes)
}

/** Without a byte order mark, UTF-16 is recognized by the zero byte of a leading ASCII character. */
export function encodingOf([first, second]: Uint8Array): 'utf-8' | 'utf-16le' | 'utf-16be' {
  if ((first === 0xff && second === 0xfe) || second === 0) return 'utf-16le'
  if ((first === 0xfe && second === 0xff) || first === 0) return 'utf-16be'
  return 'utf-8'
}
