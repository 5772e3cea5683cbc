/**
 * Draws a run as SVG: time from left to right, the steps on top, and a row for each node with what it answered.
 *
 * The file has no script, style sheet or link, and brings its own background, so any page can show it. Outcomes differ
 * in lightness and texture as well as in colour. No cell spans the start or the end of a fault.
 */
import { starvationLines } from '../lib/starvation.ts'
import type { Window } from './measures.ts'
import {
  conditionPeriods,
  endedWithin,
  endUsOf,
  faultPeriods,
  leaderPeriods,
  nodeIds,
  requestsTo,
  shownKinds,
  tallyOf,
} from './node-results.ts'
import { element, escaped, fontSize, text, widthOf, wrapped, type Attributes } from './svg.ts'
import type { Run, Summary, Tally } from './types.ts'

const width = 840
const margin = 18
const plot = { left: 124, width: width - 124 - margin }
const lineHeight = 18
const laneHeight = 15
const rowHeight = 2 * lineHeight + shownKinds.length * laneHeight
/** One request among many stays visible. */
const shareHeightMin = 3
const cellUsMin = 500_000
const cellsAcross = 80
const stepLinesMax = 12

const ink = '#1f2328'
const muted = '#57606a'
const bold = { 'font-weight': 600 }
const leaderFill = '#0b5394'
const conditionBox = { fill: 'none', stroke: ink, 'stroke-width': 1.5, 'stroke-dasharray': '5 3' }
const outcomes = [
  { outcome: 'served', fill: '#8ec5ee', legend: 'served' },
  { outcome: 'refused', fill: 'url(#stripes)', legend: 'refused: had no effect' },
  { outcome: 'unknown', fill: ink, legend: 'unknown: may have had effect' },
] as const
const stripes = element(
  'pattern',
  { id: 'stripes', width: 5, height: 5, patternUnits: 'userSpaceOnUse', patternTransform: 'rotate(45)' },
  element('rect', { width: 5, height: 5, fill: '#ffd9a8' }),
  element('rect', { width: 2.5, height: 5, fill: '#c94f00' }),
)

export function drawPicture(run: Run, summary: Summary): string {
  return new Picture(run).draw(summary)
}

/** Draws from top to bottom. */
class Picture {
  readonly #run: Run
  readonly #endUs: number
  readonly #parts: string[] = []
  #y = margin

  constructor(run: Run) {
    this.#run = run
    this.#endUs = endUsOf(run)
  }

  draw(summary: Summary): string {
    const run = this.#run
    const title = `${run.scenario}: what each node answered its clients`
    this.#paragraph(title, { ...bold, 'font-size': 16 })
    this.#y += 4
    this.#paragraph(run.about, { fill: muted })
    this.#legend()
    const marks = this.#steps()
    const top = this.#y
    const cells = this.#cells()
    for (const id of nodeIds(run)) this.#row(id, cells)
    const behind = [
      ...faultPeriods(run).map((period) =>
        element('rect', { ...this.#span(period), y: top, height: this.#y - top, fill: '#f1f2f4' }),
      ),
      ...marks.map(({ x, y }) => element('line', { x1: x, x2: x, y1: y, y2: this.#y, stroke: '#8c959f' })),
    ]
    this.#axis()
    this.#verdict(summary)
    const height = this.#y + margin
    const size = { width, height, viewBox: `0 0 ${width} ${height}` }
    const font = { 'font-family': 'Helvetica, Arial, sans-serif', 'font-size': fontSize, fill: ink }
    return `${element(
      'svg',
      { xmlns: 'http://www.w3.org/2000/svg', role: 'img', ...size, ...font },
      element('title', {}, escaped(title)),
      element('defs', {}, stripes),
      element('rect', { x: 0.5, y: 0.5, width: width - 1, height: height - 1, rx: 6, fill: '#fff', stroke: '#d0d7de' }),
      ...behind,
      ...this.#parts,
    )}\n`
  }

  #paragraph(content: string, style: Attributes): void {
    for (const line of wrapped(content, width - 2 * margin)) {
      this.#parts.push(text(line, { x: margin, y: this.#y + fontSize, ...style }))
      this.#y += lineHeight
    }
  }

  #legend(): void {
    const y = this.#y + 8
    let x = margin
    for (const { fill, legend } of [...outcomes, { fill: 'none', legend: 'idle, or still waiting' }]) {
      this.#parts.push(
        element('rect', { x, y, width: 22, height: 14, fill, stroke: '#8c959f' }),
        text(legend, { x: x + 28, y: y + 12 }),
      )
      x += widthOf(legend) + 48
    }
    this.#y += 38
  }

  /** Puts each step's label on the first line that has space. Returns where the steps' vertical lines begin. */
  #steps(): { x: number; y: number }[] {
    const lineEnds: number[] = []
    const marks: { x: number; y: number }[] = []
    let omitted = 0
    for (const entry of this.#run.timeline) {
      if (entry.kind !== 'step' || entry.resolved === 'wait') continue
      const label = entry.resolved.replace(/^split/, 'network splits:').replace(/^heal$/, 'network heals')
      const x = this.#x(entry.atUs)
      const fitsRight = x + widthOf(label) < width - margin
      const left = fitsRight ? x : x - widthOf(label)
      const free = lineEnds.findIndex((end) => end < left)
      const line = free === -1 ? lineEnds.length : free
      if (line === stepLinesMax) {
        omitted += 1
        continue
      }
      lineEnds[line] = left + widthOf(label) + 12
      const y = this.#y + line * lineHeight
      const place = fitsRight ? { x: x + 5 } : { x: x - 5, 'text-anchor': 'end' }
      const halo = { stroke: '#fff', 'stroke-width': 4, 'paint-order': 'stroke' }
      this.#parts.push(text(label, { ...place, y: y + 12, ...bold, ...halo }))
      marks.push({ x, y })
    }
    this.#y += lineEnds.length * lineHeight + 2
    if (omitted > 0) this.#paragraph(`${omitted} more steps are listed only in the script's output.`, { fill: muted })
    return marks
  }

  #cells(): Window[] {
    const cellUs = Math.max(cellUsMin, this.#endUs / cellsAcross)
    const changes = this.#run.timeline.filter(({ kind, atUs }) => kind === 'faults' && atUs < this.#endUs)
    const starts = [0, ...changes.map(({ atUs }) => atUs)]
    return starts.flatMap((startUs, at) => {
      const lengthUs = (starts[at + 1] ?? this.#endUs) - startUs
      const count = Math.max(1, Math.round(lengthUs / cellUs))
      const edge = (index: number): number => startUs + Math.round((lengthUs * index) / count)
      return Array.from({ length: count }, (_, index) => ({ fromUs: edge(index), toUs: edge(index + 1) }))
    })
  }

  #row(id: string, cells: readonly Window[]): void {
    const top = this.#y
    this.#rule()
    this.#parts.push(text(id, { x: margin, y: top + rowHeight / 2 + 6, ...bold, 'font-size': 16 }))
    for (const [lane, { kind, title }] of shownKinds.entries()) {
      const y = top + lineHeight + 1 + lane * laneHeight
      const requests = requestsTo(this.#run, id).filter((request) => request.kind === kind)
      const drawn = cells.flatMap((cell) => this.#cell(cell, y, tallyOf(endedWithin(requests, [cell]))))
      this.#parts.push(
        text(title, { x: plot.left - 8, y: y + 11, 'text-anchor': 'end', fill: muted }),
        element('g', { id: `${id}-${kind}`, 'shape-rendering': 'crispEdges' }, ...drawn),
      )
    }
    for (const period of conditionPeriods(this.#run, id)) {
      const { label } = period
      this.#parts.push(element('rect', { ...this.#span(period), y: top + 2, height: rowHeight - 4, ...conditionBox }))
      this.#label(period, [`${id} is ${label}`, label, label.replace(/ from .*/, '')], { y: top + rowHeight - 7 })
    }
    for (const period of leaderPeriods(this.#run, id)) {
      this.#parts.push(element('rect', { ...this.#span(period), y: top + 3, height: 14, rx: 7, fill: leaderFill }))
      this.#label(period, [`${id} is the leader`, 'leader'], { y: top + 14, fill: '#fff' })
    }
    this.#y += rowHeight
  }

  /** Stacks the outcomes by their shares. */
  #cell(cell: Window, top: number, tally: Tally): string[] {
    const present = outcomes.filter(({ outcome }) => tally[outcome] > 0)
    const total = tally.served + tally.refused + tally.unknown
    const spare = laneHeight - 2 - present.length * shareHeightMin
    let y = top
    return present.map(({ outcome, fill }) => {
      const height = shareHeightMin + (spare * tally[outcome]) / total
      const count = element('title', {}, `${tally[outcome]} ${outcome}`)
      const drawn = element('rect', { ...this.#span(cell), y, height, fill }, count)
      y += height
      return drawn
    })
  }

  /** Writes the first of the texts that fits into the period. */
  #label(period: Window, texts: readonly string[], style: Attributes): void {
    const { x, width: room } = this.#span(period)
    const label = texts.find((each) => widthOf(each) + 4 <= room)
    if (label === undefined) return
    this.#parts.push(text(label, { x: x + room / 2, 'text-anchor': 'middle', 'font-size': 12, ...bold, ...style }))
  }

  #axis(): void {
    const seconds = this.#endUs / 1e6
    const step = [1, 2, 5, 10, 30, 60].find((each) => seconds / each <= 12) ?? 300
    this.#rule()
    for (let second = 0; second <= seconds; second += step) {
      const x = this.#x(second * 1e6)
      this.#parts.push(
        element('line', { x1: x, x2: x, y1: this.#y, y2: this.#y + 4, stroke: muted }),
        text(`${second} s`, { x, y: this.#y + lineHeight, 'text-anchor': 'middle', fill: muted }),
      )
    }
    this.#y += lineHeight + 10
  }

  #verdict({ checks, machine }: Summary): void {
    const failed = checks.flatMap(({ check, isOk }) => (isOk ? [] : [check]))
    const needs =
      'Key-value writes and reads need a majority. These tool calls need only a session and a reachable server.'
    const passed = `All ${checks.length} checks passed: no acknowledged write was lost, no call ran twice, and the nodes agree.`
    this.#paragraph(needs, { fill: muted })
    const terms = nodeIds(this.#run).flatMap((id) => leaderPeriods(this.#run, id))
    const overlap = terms.some((old) => terms.some(({ fromUs }) => old.fromUs < fromUs && fromUs < old.toUs))
    if (overlap)
      this.#paragraph('Where two leaders overlap, the old one has not yet noticed that it has lost its majority.', {
        fill: muted,
      })
    this.#paragraph(failed.length === 0 ? passed : `FAILED: ${failed.join(', ')}`, bold)
    this.#paragraph(starvationLines(machine)[0] ?? '', { fill: muted })
  }

  #rule(): void {
    this.#parts.push(element('line', { x1: margin, x2: width - margin, y1: this.#y, y2: this.#y, stroke: '#d0d7de' }))
  }

  #span({ fromUs, toUs }: Window): { x: number; width: number } {
    return { x: this.#x(fromUs), width: Math.max(1, this.#x(toUs) - this.#x(fromUs)) }
  }

  #x(atUs: number): number {
    return Math.round(plot.left + plot.width * Math.min(1, atUs / this.#endUs))
  }
}
