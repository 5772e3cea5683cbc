/** Routes live in the URL fragment, so deep links work under any path prefix. */
import { computed, signal } from '@preact/signals'

type Parameters = Readonly<Record<string, string | undefined>>

const hash = signal(location.hash)
addEventListener('hashchange', () => (hash.value = location.hash))

export const route = computed(() => {
  const [, section = '', id = '', query = ''] = /^#\/([^/?]*)\/?([^?]*)(.*)$/.exec(hash.value) ?? []
  const parameters: Parameters = Object.fromEntries(new URLSearchParams(query))
  return { section, id: decode(id), parameters }
})

export function link(section: string, id = '', parameters: Parameters = {}): string {
  const query = new URLSearchParams(
    Object.entries(parameters).flatMap(([name, value]) => (value ? [[name, value]] : [])),
  )
  return `#/${section}${id && `/${encodeURIComponent(id)}`}${query.size === 0 ? '' : `?${query}`}`
}

/** The current page with some parameters changed. */
export function linkWith(changes: Parameters): string {
  const { section, id, parameters } = route.value
  return link(section, id, { ...parameters, ...changes })
}

/** Changes a filter and returns to the first page, without adding a history entry. */
export function setFilter(name: string, value: string): void {
  hash.value = linkWith({ [name]: value, page: undefined, after: undefined })
  history.replaceState(null, '', hash.value)
}

/** Returns a function that tells whether the user is still on the current page. */
export function rememberPage(): () => boolean {
  const { section, id } = route.peek()
  return () => route.peek().section === section && route.peek().id === id
}

function decode(text: string): string {
  try {
    return decodeURIComponent(text)
  } catch {
    return text
  }
}
