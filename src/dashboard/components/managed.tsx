/** Warns before a change of something that `quorate apply` manages. */
import type { VNode } from 'preact'
import { useQuery } from '../client/query.ts'
import { Notice } from './status.tsx'

export function ManagedNotice({ kind, name }: { kind: 'server' | 'group' | 'workflow'; name: string }): VNode | null {
  const [managed] = useQuery('managed.list', { kind, name }).data?.objects ?? []
  if (managed === undefined) return null
  return (
    <Notice tone="warn">
      <code>quorate apply</code> manages this {kind} for the owner <strong class="wrap">{managed.owner}</strong>. The
      next <code>apply</code> will undo your change, unless you also make it in that owner's files.
    </Notice>
  )
}
