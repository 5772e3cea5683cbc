import type { VNode } from 'preact'

/** A principal, and beside it the user's name if the result has one. */
export function Principal({
  id,
  names,
}: {
  id: string | null
  names: Readonly<Record<string, string>> | undefined
}): VNode {
  if (id === null) return <span class="muted">anonymous</span>
  return (
    <>
      {id} {names?.[id] && <bdi class="muted">{names[id]}</bdi>}
    </>
  )
}
