/**
 * Builds the plan of a retry from the replicated state, for an operator's request and for a parent that retries its
 * child.
 */
import { isLostState } from '../../../model/failure-phrases.ts'
import { endedSessions, type EndedSession } from '../core/lost-work.ts'
import type { WritePorts } from '../core/repeated-writes.ts'
import { planRetry, type RetrySetup } from '../core/retry-plan.ts'
import type { CompiledWorkflow } from '../definition/compile.ts'
import type { Definition } from '../definition/schema.ts'
import type { Repeat } from '../api/schemas.ts'
import {
  canRetry,
  isGroup,
  isOneOff,
  tasksOf,
  type Payload,
  type RetryPlan,
  type Run,
  type RunSpec,
  type Task,
} from '../state/records.ts'
import { repeatsOf, unlessRefused } from '../views/repeats.ts'
import type { RunServices } from './owned-run.ts'
import { reportsLostSessions, sharingOf } from '../../../model/server/sharing.ts'

type Services = Pick<RunServices, 'definitions' | 'tables' | 'options'>
type FoundRun = { readonly spec: RunSpec; readonly run: Run }

export type RetryOptions = {
  readonly keep: readonly string[]
  /** Null: the run stays on its definition. Otherwise its inputs, which the latest definition checks and completes. */
  readonly latest: { readonly inputs: unknown } | null
}

export type PreparedRetry = {
  readonly rerun: readonly string[]
  readonly repeats: () => Repeat[]
  readonly endedSessions: () => EndedSession[]
  /** The inputs under the latest definition, which the caller stores. Undefined: the definition stays. */
  readonly inputs: unknown
  readonly plan: (inputs: Payload | undefined) => RetryPlan
}

/** Throws `bad-request`, `not-found` or `conflict`. */
export function prepareRetry(
  services: Services,
  { spec, run }: FoundRun,
  { keep, latest }: RetryOptions,
): PreparedRetry {
  const { definitions } = services
  const isNewer = latest !== null && !isOneOff(spec) && definitions.find(spec.workflow).digest !== spec.digest
  const prepared = isNewer ? definitions.prepareRun(spec.workflow, latest.inputs, spec.context) : undefined
  const setup = { ...setupOf(services, { spec, run }, prepared && definitions.compiled(prepared.spec)), keep }
  const planned = planRetry(setup)
  const { rerun, keptOutdated: _keptOutdated, altered: _altered, running: _running, ...steps } = planned
  const ports = writePorts(services, spec, latest !== null)
  return {
    rerun,
    repeats: () => repeatsOf(setup, ports),
    endedSessions: () => endedSessions(setup, planned, ports),
    inputs: prepared?.inputs,
    plan(inputs = spec.inputs) {
      return {
        ...steps,
        epoch: run.epoch,
        followsLatest: latest !== null || undefined,
        definition: prepared && { ...prepared.spec, id: spec.id, createdAt: spec.createdAt, inputs },
      }
    },
  }
}

function setupOf(services: Services, { spec, run }: FoundRun, latest?: CompiledWorkflow): RetrySetup {
  const before = services.definitions.compiled(spec)
  return {
    progress: run.progress,
    tasks: tasksOf(services.tables, spec.id),
    before,
    after: latest ?? before,
    keep: [],
    definitionsOf: (workflow) => definitionsOf(services, spec.id, workflow),
  }
}

function definitionsOf({ tables, definitions }: Services, run: string, workflow: string): Definition[] {
  const digests = new Set([tables.workflows.get(workflow)?.digest])
  const family = new Set([run])
  for (const id of family) {
    for (const child of tables.children.values({ prefix: `${id}/` })) family.add(child)
    const spec = tables.specs.get(id)
    if (spec?.workflow === workflow) digests.add(spec.digest)
  }
  return [...digests].flatMap((digest) => (digest === undefined ? [] : definitions.compiled({ digest }).definition))
}

export function writePorts(services: Services, { context }: RunSpec, followsLatest: boolean): WritePorts {
  const { tables, definitions, options } = services
  const find = (id: string): FoundRun | null => {
    const spec = tables.specs.get(id)
    const run = tables.runs.get(id)
    return spec === undefined || run === undefined ? null : { spec, run }
  }
  return {
    isReadOnly: (tool) => options.tools.isReadOnly(tool, context),
    isIdempotent: (tool) => options.tools.isIdempotent(tool),
    sessionServerOf(tool) {
      const server = options.tools.serverOf(tool)
      const policy = server === undefined ? undefined : options.tools.statePolicyOf(server)
      return policy && sharingOf(policy).keepsSessionState ? server : undefined
    },
    child(id) {
      const child = find(id)
      return child && setupOf(services, child)
    },
    retryOfChild(id) {
      const child = find(id)
      if (child === null || !canRetry(child.run)) return null
      return unlessRefused(() => {
        const latest = followsLatest ? definitions.current(child.spec.workflow) : undefined
        const setup = setupOf(
          services,
          child,
          latest?.workflow.digest === child.spec.digest ? undefined : latest?.compiled,
        )
        return { setup, plan: planRetry(setup) }
      })
    },
  }
}

export function endedSessionOf(services: Services, parent: RunSpec, child: string): string | undefined {
  const ports = writePorts(services, parent, services.tables.runs.get(parent.id)?.followsLatest === true)
  const retry = ports.retryOfChild(child)
  return retry === null ? undefined : endedSessions(retry.setup, retry.plan, ports)[0]?.server
}

export function toleratesLostState(services: Services, { server = '', child }: Task): boolean {
  if (child === undefined) {
    const policy = services.options.tools.statePolicyOf(server)
    return policy?.lostState === 'notify' && !sharingOf(policy).keepsSessionState && !reportsLostSessions(policy)
  }
  const tasks = [...tasksOf(services.tables, child).values()]
  const lost = tasks.filter((task) => !isGroup(task) && task.error !== undefined && isLostState(task.error))
  return lost.length > 0 && lost.every((task) => toleratesLostState(services, task))
}
