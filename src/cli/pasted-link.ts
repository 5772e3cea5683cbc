/**
 * Finds a link in pasted text. People copy it with its quotes, with the brackets of a mail program, or with the whole
 * command around it. Returns the text itself if it has no link.
 */
export function linkIn(text: string, start: RegExp): string {
  const links = text.match(new RegExp(`${start.source}[^\\s'"\`<>()|‘’“”«»]+`, 'g')) ?? []
  // A message may name the bare address before the link.
  const link = links.find((each) => each.includes('#/')) ?? links[0]
  return link?.replace(/(?<=[^/])[,;.]$/, '') ?? text.trim()
}
