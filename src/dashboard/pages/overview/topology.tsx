/** The nodes on a circle, and the links between them with their round trips, calls and faults. */
import type { VNode } from 'preact'
import { useState } from 'preact/hooks'
import { memberState } from '../../../model/shown-states.ts'
import type { Member, Status } from '../../client/operations.ts'
import { link } from '../../client/router.ts'
import { toneOf } from '../../components/status.tsx'
import { formatDuration, formatNumber } from '../../core/format.ts'

/** In percent of the picture. */
type Point = { readonly x: number; readonly y: number }

type Edge = {
  readonly from: string
  readonly to: string
  readonly tone: 'bad' | 'warn' | 'busy' | 'idle'
  readonly width: number
  readonly lines: readonly string[]
}

/** With more nodes, the labels of all links would cover each other, so only those of one node show. */
const labelledMax = 5
/** With more nodes, so would their names. */
const namedMax = 12

export function Topology({ status }: { status: Status }): VNode {
  const { members, leader } = status
  const [pointedAt, point] = useState<string | null>(null)
  const focus = pointedAt ?? leader
  const count = members.length
  const indexOf = (id: string): number => members.findIndex((member) => member.id === id)
  const edges = edgesOf(status).map((edge) => {
    const [a, b] = [indexOf(edge.from), indexOf(edge.to)]
    const isFocused = edge.from === focus || edge.to === focus
    const isFaulty = edge.tone === 'bad' || edge.tone === 'warn'
    // Diameters cross in their middles.
    const share = count > 2 && 2 * (b - a) === count ? 0.33 : 0.5
    const isLabelled = count <= labelledMax || isFaulty || (isFocused && count <= namedMax)
    return { ...edge, start: placeOf(a, count), end: placeOf(b, count), share, isLabelled }
  })
  return (
    <div class="network canvas" style={{ height: `${count <= 2 ? 130 : count === 3 ? 260 : 340}px` }}>
      <svg aria-hidden="true">
        {edges.map(({ from, to, start, end, tone, width }) => (
          <line
            key={`${from} ${to}`}
            class={tone}
            stroke-width={width}
            x1={`${start.x}%`}
            y1={`${start.y}%`}
            x2={`${end.x}%`}
            y2={`${end.y}%`}
          />
        ))}
      </svg>
      {edges.map(({ from, to, start, end, share, tone, lines, isLabelled }) => (
        <small
          key={`${from} ${to}`}
          role="group"
          aria-label={`Link ${from} to ${to}`}
          class={isLabelled && lines.length > 0 ? tone : 'hidden'}
          style={styleOf({ x: start.x + share * (end.x - start.x), y: start.y + share * (end.y - start.y) })}
        >
          {lines.join('\n')}
        </small>
      ))}
      {members.map((member, index) => (
        <div
          key={member.id}
          class={`${toneOf(memberState(member))} ${member.raft}`}
          style={styleOf(placeOf(index, count))}
          onMouseEnter={() => point(member.id)}
          onMouseLeave={() => point(null)}
          onFocusIn={() => point(member.id)}
        >
          <NodeLabel member={member} isShort={count > namedMax && member.id !== focus} />
        </div>
      ))}
    </div>
  )
}

function NodeLabel({ member, isShort }: { member: Member; isShort: boolean }): VNode {
  const state = memberState(member)
  const isHidden = isShort && state === 'alive'
  return (
    <span class={isHidden ? 'hidden' : undefined}>
      <a class="name" href={link('nodes', member.id)}>
        {member.id}
      </a>
      {state !== 'alive' ? state : member.raft === 'none' ? 'not in Raft' : member.raft}
    </span>
  )
}

function edgesOf({ topology, links }: Status): Edge[] {
  return topology.map(({ from, to, roundTripMs, callsPerSecond }) => {
    const faults = links.filter((fault) => fault.from === from && fault.to === to)
    const relays = [...new Set(faults.map(({ relay }) => relay))]
    const isBroken = relays.includes(null)
    const lines = [
      isBroken ? 'broken' : relays.length > 0 && `via ${relays.join(', ')}`,
      roundTripMs !== null && formatDuration(Number(roundTripMs.toFixed(roundTripMs < 10 ? 1 : 0))),
      callsPerSecond > 0 && `${formatNumber(callsPerSecond)} calls/s`,
    ].filter((line) => line !== false)
    const tone = isBroken ? 'bad' : relays.length > 0 ? 'warn' : callsPerSecond > 0 ? 'busy' : 'idle'
    return { from, to, tone, width: 1.5 + Math.log10(1 + callsPerSecond), lines }
  })
}

/** The first node is at the top. Two nodes are side by side. */
function placeOf(index: number, count: number): Point {
  if (count <= 2) return { x: count === 1 ? 50 : 14 + 72 * index, y: 50 }
  const angle = (2 * Math.PI * index) / count
  // With an odd count, no node is at the bottom of the circle.
  const depth = 1 + (count % 2 === 1 ? Math.cos(Math.PI / count) : 1)
  return { x: 50 + 38 * Math.sin(angle), y: 13 + (74 * (1 - Math.cos(angle))) / depth }
}

function styleOf({ x, y }: Point): Record<string, string> {
  return { left: `${x}%`, top: `${y}%` }
}
