/**
 * The variables with which a node's process should start. The GNU C library gives each thread an arena of its own, and
 * each arena keeps freed memory. It reads this variable only at the start of a process, so the archive's launcher, the
 * systemd unit, the image and `quorate dev` set it. Servers do not inherit it.
 */
export const mallocVariables: Readonly<Record<string, string>> = { MALLOC_ARENA_MAX: '1' }
