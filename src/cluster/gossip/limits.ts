/** Gossip's limits on memory and message size. Bytes are counted as by `messageBytes`. */

/** Maximum known members, including dead and left ones. At the limit, new members are ignored until one is reaped. */
export const membersMax = 1024
/** Maximum tombstones of reaped members, which stop stale claims from reviving them. The oldest is evicted first. */
export const memberTombstonesMax = 4096
/** Maximum initial contacts. */
export const contactsMax = 256
/** Maximum concurrent pings on behalf of other nodes. */
export const relaysMax = 128
/** Piggybacked claims per message. */
export const claimsBytesMax = 1400
/** Member claims per push-pull message. */
export const exchangeBytesMax = 32 * 1024
/** Entries per digest. */
export const digestBytesMax = 16 * 1024
/** `state` values per message, and per owner including tombstones. One owner's values always fit in a message. */
export const stateBytesMax = 16 * 1024
export const stateOwnerBytesMax = 8 * 1024
export const stateKeysMax = 128
/** Gauges per message and per owner. They have their own budget, so they never crowd out state. */
export const gaugeBytesMax = 8 * 1024
export const gaugeOwnerBytesMax = 8 * 1024 - 256
export const gaugeKeysMax = 256
/** `HOST:PORT` with the longest name that DNS allows. */
export const addressBytesMax = 262
export const keyBytesMax = 128
export const stateValueBytesMax = 1024
/** Maximum size of any message. */
export const messageBytesMax = 48 * 1024
/** Keeps incarnations and versions well within the safe integers. */
export const counterMax = 2 ** 48
