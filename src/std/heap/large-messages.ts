/**
 * Announces that a large message has begun to arrive. Its readers are many and the heap is one, so this belongs to the
 * thread and is not passed down to each of them.
 */
export const largeMessageBytes = 2 * 1024 * 1024

const listeners = new Set<() => void>()

/** Call before most of the message's memory is allocated. */
export function announceLargeMessage(): void {
  for (const listener of listeners) listener()
}

/** Returns a function that removes the listener. */
export function onLargeMessage(listener: () => void): () => void {
  listeners.add(listener)
  return () => listeners.delete(listener)
}
