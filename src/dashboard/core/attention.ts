/** Decides what the Overview lists as needing a person. Alerts have their own table. */
import type { Output, Server } from '../client/operations.ts'
import { plural } from './format.ts'

type RunSummary = Output<'run.list'>['runs'][number]

export type Concern = {
  readonly state: string
  readonly subject: string
  readonly message: string
  readonly since?: number
  /** The arguments of `link`. */
  readonly target: readonly [section: string, id?: string, parameters?: Record<string, string>]
}

export function serverConcerns(servers: readonly Server[]): Concern[] {
  return servers.flatMap(({ name, status, rollout, pending, replicas }): Concern[] => {
    const concern = (state: string, message: string): Concern[] => [
      { state, subject: name, message, target: ['servers', name] },
    ]
    const failed = replicas.filter((replica) => replica.status === 'failed')
    if (status === 'failed') return concern('failed', failed[0]?.reason ?? 'The server does not run')
    if (rollout.status === 'paused') return concern('paused', `An update failed and is paused: ${rollout.reason}`)
    if (pending?.blocked)
      return concern('degraded', `${plural(pending.count, 'replica')} cannot start: ${pending.reason}`)
    return failed.length > 0
      ? concern('degraded', `${plural(failed.length, 'replica')} failed: ${failed[0]?.reason}`)
      : []
  })
}

/** One line for each workflow, about its newest run. `isPartial`: more runs exist than were read. */
export function runConcerns(
  attention: 'approval' | 'failure',
  runs: readonly RunSummary[],
  isPartial: boolean,
): Concern[] {
  return runs.flatMap((run, index): Concern[] => {
    const { workflow, id, error, updatedAt } = run
    const alike = runs.filter((other) => other.workflow === workflow)
    if (alike[0] !== runs[index]) return []
    const count = `${isPartial ? 'At least ' : ''}${plural(alike.length, 'run')}`
    const message =
      attention === 'approval'
        ? `${count} waiting for approval`
        : `${count} failed in the last 24 hours${error ? `: ${error.message}` : ''}`
    const target: Concern['target'] =
      alike.length === 1 && !isPartial ? ['runs', id] : ['runs', '', { workflow, attention }]
    return [
      { state: attention === 'approval' ? 'waiting' : 'failed', subject: workflow, message, since: updatedAt, target },
    ]
  })
}
