/** The dependency graph of a workflow or a run. A large graph becomes a map with one cell per step. */
import type { VNode } from 'preact'
import { useMemo, useState } from 'preact/hooks'
import { Segments } from '../../components/forms.tsx'
import { Icon } from '../../components/icon.tsx'
import { Card } from '../../components/layout.tsx'
import { Badge, iconOf, toneOf } from '../../components/status.tsx'
import { boxSize, layOut, stagesOf, type Dependencies, type Layout } from '../../core/graph-layout.ts'
import type { Step } from '../../client/operations.ts'
import { linkWith } from '../../client/router.ts'

type GraphProps = { steps: Readonly<Record<string, Partial<Step>>>; selected?: string }

export function StepGraph(props: GraphProps): VNode {
  const steps = Object.entries(props.steps)
  const dependencies = dependenciesOf(steps)
  const layout = useMemo(() => layOut(dependencies), [JSON.stringify([...dependencies])])
  const [zoom, setZoom] = useState('100%')
  const counts = new Map<string, number>()
  for (const [, { status }] of steps) if (status) counts.set(status, (counts.get(status) ?? 0) + 1)
  const actions = (
    <>
      {[...counts].map(([status, count]) => (
        <Badge key={status} state={status} count={count} />
      ))}
      {layout && steps.length > 5 && (
        <Segments label="Zoom" options={['50%', '75%', '100%']} value={zoom} onChange={setZoom} />
      )}
    </>
  )
  return (
    <Card title="Graph" actions={actions}>
      {layout ? <Boxes {...props} layout={layout} zoom={zoom} /> : <Cells {...props} dependencies={dependencies} />}
    </Card>
  )
}

/** `finally` steps are drawn after the last ordinary steps, and the parts of a step after that step. */
function dependenciesOf(steps: readonly [string, Partial<Step>][]): Dependencies {
  const ordinary = steps.filter(([, step]) => !step.finally)
  const needed = new Set(ordinary.flatMap(([, step]) => step.dependsOn ?? []))
  const last = ordinary.map(([name]) => name).filter((name) => !needed.has(name))
  return new Map(
    steps.map(([name, { dependsOn = [], finally: isFinal, within }]) => [
      name,
      dependsOn.length > 0 ? dependsOn : within ? [within] : isFinal ? last : [],
    ]),
  )
}

function Boxes({ steps, selected, layout, zoom }: GraphProps & { layout: Layout; zoom: string }): VNode {
  const { width, height, edges, boxes } = layout
  return (
    <div class="graph canvas" tabIndex={0}>
      <div style={{ width: `${width}px`, height: `${height}px`, zoom }}>
        <svg width={width} height={height} aria-hidden="true">
          {edges.map(({ from, to, path }) => (
            <path
              key={`${from} ${to}`}
              d={`${path}m-6 -4l6 4l-6 4`}
              stroke-dasharray={steps[to]?.finally && !steps[from]?.finally ? '4 3' : undefined}
              class={from === selected || to === selected ? 'related' : undefined}
            />
          ))}
        </svg>
        {[...boxes].map(([name, { x, y }]) => {
          const { status = 'planned', tool, workflow, kind, items, finally: isFinal } = steps[name] ?? {}
          const style = { left: `${x}px`, top: `${y}px`, width: `${boxSize.width}px`, height: `${boxSize.height}px` }
          return (
            <a
              key={name}
              class={`step ${toneOf(status)} ${isFinal ? 'finally' : ''}`}
              style={style}
              href={linkWith({ step: name })}
              aria-current={name === selected}
              title={`${name}: ${status}`}
            >
              <Icon name={iconOf(status)} />
              <strong>
                {name}
                <span class="hidden">: {status}</span>
              </strong>
              <small>
                {isFinal && 'finally · '}
                {items && `${items.length} × `}
                {tool ?? workflow ?? kind}
              </small>
            </a>
          )
        })}
      </div>
    </div>
  )
}

function Cells({ steps, selected = '', dependencies }: GraphProps & { dependencies: Dependencies }): VNode {
  const ordered = [...stagesOf(dependencies)].sort((a, b) => a[1] - b[1])
  const related = new Set(dependencies.get(selected))
  const tabStop = dependencies.has(selected) ? selected : ordered[0]?.[0]
  return (
    <>
      <div class="graph cells padded" onKeyDown={moveFocus}>
        {ordered.map(([name, stage]) => {
          const { status = 'planned', finally: isFinal } = steps[name] ?? {}
          return (
            <a
              key={name}
              class={`${toneOf(status)} ${related.has(name) ? 'related' : ''} ${isFinal ? 'finally' : ''}`}
              href={linkWith({ step: name })}
              tabIndex={name === tabStop ? 0 : -1}
              aria-current={name === selected}
              title={`${name}: ${status}, ${isFinal ? 'finally' : `stage ${stage + 1}`}`}
            >
              <Icon name={iconOf(status)} />
            </a>
          )
        })}
      </div>
      <footer>
        <small>
          One cell per step, in dependency order. The dependencies of the selected step have a dashed border, and
          finally steps are round.
        </small>
      </footer>
    </>
  )
}

function moveFocus({ key, target }: KeyboardEvent): void {
  const { nextElementSibling, previousElementSibling } = target as Element
  const cell = { ArrowRight: nextElementSibling, ArrowLeft: previousElementSibling }[key]
  if (cell instanceof HTMLElement) cell.focus()
}
