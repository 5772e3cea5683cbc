type Entry = Readonly<Partial<Record<'command' | 'listen' | 'sandboxEnabled' | 'volume', unknown>>> & {
  readonly placement?: Readonly<Record<string, unknown>>
}

/**
 * With authentication, a command in a node's file serves only admins until its entry says whether it has a sandbox, and
 * whose data it keeps. This writes the defaults of the missing keys, which changes nothing else. An entry stays
 * incomplete if it sets such a key to `undefined`.
 */
export function withCompleteEntries(servers: Readonly<Record<string, Entry>>): Record<string, object> {
  const complete = (entry: Entry): object => ({
    ...(!entry.listen && !entry.sandboxEnabled && { sandbox: false }),
    ...(!entry.volume && !entry.placement?.['exclusive'] && { isolation: 'auto' }),
    ...entry,
  })
  return Object.fromEntries(
    Object.entries(servers).map(([name, entry]) => [name, entry?.command ? complete(entry) : entry]),
  )
}
