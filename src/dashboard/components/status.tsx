/** Shows states. Every colour comes with an icon and a word. */
import type { ComponentChildren, VNode } from 'preact'
import { ApiError } from '../client/api.ts'
import { useCluster } from '../client/cluster.ts'
import type { Query } from '../client/query.ts'
import { Icon, type IconName } from './icon.tsx'
import { formatNumber, formatTime } from '../core/format.ts'

export type Tone = 'good' | 'warn' | 'bad' | 'busy' | 'idle'

const statesByTone: readonly (readonly [Tone, readonly string[]])[] = [
  [
    'good',
    ['alive', 'ready', 'healthy', 'closed', 'succeeded', 'ok', 'resolved', 'complete', 'active', 'usable', 'valid'],
  ],
  [
    'warn',
    [
      'suspect',
      'warning',
      'degraded',
      'half-open',
      'waiting',
      'held',
      'paused',
      'unknown',
      'draining',
      'compensated',
      'rolled-back',
      'rate-limited',
      'unreachable',
      'relayed',
      'unavailable',
    ],
  ],
  [
    'bad',
    [
      'down',
      'critical',
      'failed',
      'unhealthy',
      'disconnected',
      'open',
      'compensation-failed',
      'error',
      'denied',
      'firing',
      'invalid',
      'altered',
      'missing',
    ],
  ],
  ['busy', ['running', 'starting', 'compensating', 'rolling', 'updating']],
]

export function toneOf(state: string): Tone {
  return statesByTone.find(([, states]) => states.includes(state))?.[0] ?? 'idle'
}

const specialIcons: Readonly<Record<string, IconName>> = {
  waiting: 'pause',
  paused: 'pause',
  compensating: 'undo',
  compensated: 'undo',
  skipped: 'dash',
  cancelled: 'dash',
  disabled: 'dash',
  revoked: 'dash',
}

export function iconOf(state: string, tone = toneOf(state)): IconName {
  return specialIcons[state] ?? tone
}

export function Badge({ state, count, tone = toneOf(state) }: { state: string; count?: number; tone?: Tone }): VNode {
  return (
    <span class={`badge ${tone}`}>
      <Icon name={iconOf(state, tone)} />
      {count !== undefined && `${formatNumber(count)} `}
      {state}
    </span>
  )
}

export function Notice({
  tone,
  children,
  actions,
}: {
  tone: Tone
  children: ComponentChildren
  actions?: ComponentChildren
}): VNode {
  return (
    <div class={`notice ${tone}`} role={tone === 'bad' ? 'alert' : 'status'}>
      <Icon name={tone === 'bad' ? 'warn' : tone} />
      <div class="grow">{children}</div>
      {actions && <div class="row">{actions}</div>}
    </div>
  )
}

export function ErrorNotice({ error }: { error?: Error }): VNode | null {
  if (error === undefined) return null
  const hasTrace = error instanceof ApiError && error.traceId !== undefined
  return (
    <Notice tone="bad">
      {error.message}
      {hasTrace && (
        <small class="block">
          {error.code} · trace {error.traceId}
        </small>
      )}
    </Notice>
  )
}

export function Unreachable({ nodes = [] }: { nodes?: readonly string[] }): VNode | null {
  return nodes.length === 0 ? null : (
    <Notice tone="warn">This view is incomplete: {nodes.join(', ')} did not answer.</Notice>
  )
}

export function Empty({ title, children }: { title: string; children?: ComponentChildren }): VNode {
  return (
    <div class="empty">
      <strong>{title}</strong>
      {children && <p>{children}</p>}
    </div>
  )
}

/** Reports a failed refresh. One request can fail or time out while the connection is live. */
export function RefreshFailure({
  query: { error, updatedAt },
  subject = 'data',
}: {
  query: Query<unknown>
  subject?: string
}): VNode | null {
  const { isStale } = useCluster()
  if (error === undefined || isStale || (error.code === 'forbidden' && updatedAt === undefined)) return null
  return (
    <Notice tone="warn">
      {updatedAt === undefined ? `Cannot load ${subject}` : `Showing ${subject} from ${formatTime(updatedAt)}`}:{' '}
      {error.message}
    </Notice>
  )
}

/** Renders the data of a query, or says why there is none. */
export function Loaded<Data>({
  query,
  children,
}: {
  query: Query<Data>
  children: (data: Data) => ComponentChildren
}): VNode {
  const { data, error } = query
  if (data !== undefined)
    return (
      <>
        <RefreshFailure query={query} />
        {children(data)}
      </>
    )
  if (error === undefined)
    return (
      <div class="empty loading" role="status">
        Loading…
      </div>
    )
  if (error.code === 'forbidden') return <Empty title="Not permitted">{error.message}</Empty>
  return error.code === 'not-found' ? <Empty title="Not found">{error.message}</Empty> : <ErrorNotice error={error} />
}

/** A link to something, marked with its state. */
export function Chip({ label, state, href }: { label: string; state: string; href: string }): VNode {
  const tone = toneOf(state)
  return (
    <a class={`chip ${tone}`} href={href} title={state} aria-label={`${label}: ${state}`}>
      <Icon name={iconOf(state)} />
      {label}
    </a>
  )
}
