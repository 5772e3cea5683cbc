/**
 * Compiles a pattern in which `*` matches any run of characters and everything else is literal. Matching never
 * backtracks.
 */
export function wildcardMatcher(pattern: string): (text: string) => boolean {
  const [head = '', ...middle] = pattern.split('*')
  const tail = middle.pop()
  if (tail === undefined) return (text) => text === pattern
  return (text) => {
    if (!text.startsWith(head)) return false
    let at = head.length
    for (const part of middle) {
      const found = text.indexOf(part, at)
      if (found === -1) return false
      at = found + part.length
    }
    return text.length - tail.length >= at && text.endsWith(tail)
  }
}

export function matchesWildcard(pattern: string, text: string): boolean {
  return wildcardMatcher(pattern)(text)
}
