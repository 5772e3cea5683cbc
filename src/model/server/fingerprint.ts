import { sha256Hex } from '../../std/hash.ts'

/**
 * `apply` must know whether a folder differs from a server's upload, without sending it. The upload's digest cannot tell,
 * because it also depends on permissions and on zlib. So an entry has a fingerprint of the upload's paths and bytes
 * (`contentHash`). It covers the digest too, so that it matches no folder once somebody has changed only `package.upload`.
 */
export const fingerprintOf = (digest: string, contentHash: string): string => sha256Hex(`${digest}/${contentHash}`)
