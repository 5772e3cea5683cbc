/**
 * The client certificate and the authority for the connections to one HTTP server. Each is a file of the node or a
 * stored credential. In a definition, `cert`, `key` and `ca` are references, and PEM text once the credentials are
 * filled in.
 */
export type TlsSettings = Readonly<Record<TlsPart | `${TlsPart}File`, string | null>>

export const tlsParts = ['cert', 'key', 'ca'] as const
export type TlsPart = (typeof tlsParts)[number]

/** The key that holds a part, or that the entry would use for it. Without settings, both forms are named. */
export function tlsKeyOf(settings: TlsSettings | undefined, part: TlsPart): string {
  if (settings?.[part]) return `tls.${part}`
  if (tlsParts.some((each) => settings?.[`${each}File`])) return `tls.${part}File`
  return settings === undefined ? `tls.${part} (in a node's file, tls.${part}File)` : `tls.${part}`
}
