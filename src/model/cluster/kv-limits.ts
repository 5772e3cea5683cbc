/** Limits of the replicated key-value store, in UTF-8 bytes. The HTTP API and the command codec share them. */
export const keyBytesMax = 1024
export const valueBytesMax = 1024 * 1024
/** Total size of all keys and values, so that the state fits in a snapshot. The node that accepts a put enforces it. */
export const kvBytesMax = 768 * 1024 * 1024
