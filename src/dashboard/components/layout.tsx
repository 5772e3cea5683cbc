/** The building blocks of a page. */
import type { ComponentChildren, VNode } from 'preact'
import { useEffect, useState } from 'preact/hooks'
import { formatNumber } from '../core/format.ts'
import { link, route } from '../client/router.ts'
import type { Tone } from './status.tsx'

type Titled = { title: string; actions?: ComponentChildren; children: ComponentChildren }

export function Page({
  title,
  summary,
  badge,
  actions,
  children,
}: Titled & { summary?: ComponentChildren; badge?: ComponentChildren }): VNode {
  const { section, id } = route.value
  useEffect(() => void (document.title = `${title} · Quorate`), [title])
  return (
    <>
      <header class="page-header row">
        <div class="grow">
          {id && section !== 'setup' && (
            <a class="back" href={link(section)}>
              ‹ All {section}
            </a>
          )}
          <div class="row">
            <h1>{title}</h1>
            {badge}
          </div>
          {summary && <p class="muted">{summary}</p>}
        </div>
        {actions && <div class="row">{actions}</div>}
      </header>
      {children}
    </>
  )
}

export function Card({ title, actions, children }: Titled): VNode {
  return (
    <section class="card" aria-label={title}>
      <header class="row">
        <h2 class="grow">{title}</h2>
        {actions}
      </header>
      {children}
    </section>
  )
}

export function Stat({
  label,
  value,
  note,
  tone,
}: {
  label: string
  value: string
  note?: ComponentChildren
  tone?: Tone | false
}): VNode {
  return (
    <div class={`card stat ${tone || ''}`} role="group" aria-label={label}>
      <span class="muted">{label}</span>
      <strong>{value}</strong>
      <small>{note}</small>
    </div>
  )
}

/** Facts without a value are left out. */
export function Facts({ facts }: { facts: Readonly<Record<string, ComponentChildren>> }): VNode {
  const known = Object.entries(facts).filter(([, value]) => value || value === 0)
  return (
    <dl class="facts">
      {known.map(([name, value]) => (
        <div key={name}>
          <dt>{name}</dt>
          <dd>{value}</dd>
        </div>
      ))}
    </dl>
  )
}

export function Tags({ tags }: { tags: readonly string[] }): VNode {
  return (
    <span class="chips">
      {tags.map((tag) => (
        <span key={tag} class="tag">
          {tag}
        </span>
      ))}
    </span>
  )
}

const previewLength = 50_000

/** A string as it is, or any other value as JSON. */
export function Code({ value, label }: { value: unknown; label?: string }): VNode | null {
  const [isWhole, setWhole] = useState(false)
  if (value === undefined || value === null) return null
  const text = typeof value === 'string' ? value : JSON.stringify(value, null, 2)
  return (
    <div>
      {label && <h3>{label}</h3>}
      <pre tabIndex={0}>{isWhole ? text : text.slice(0, previewLength)}</pre>
      {!isWhole && text.length > previewLength && (
        <button type="button" onClick={() => setWhole(true)}>
          Show all {formatNumber(text.length)} characters
        </button>
      )}
    </div>
  )
}
