/** Faults of the product that the seeds find and that are not mended yet. They are reported, but fail no seed. Keep this list short. */
import { levelOf } from '../../src/model/feature-level.ts'
import type { Stage } from './stage.ts'
import { outages } from './troubles.ts'

type Known = { what: string; matches: (stage: Stage, call) => boolean }

/** Calls that a planned change makes wait or fail. */
export const knownInPlannedChanges: Known[] = [
  {
    what: 'no account proves the update of a personal server that holds a device or sleeps, so a bad one passes',
    matches(stage, call) {
      const { name, device, sleep, credential } = stage.server(call.client.server)
      const kinds = device && credential === 'personal' ? ['unproven', 'bad-update'] : ['unproven']
      return (device || sleep) && stage.troubles.within(Infinity, kinds, name)
    },
  },
  {
    what: 'a drain or a new member that overlaps an update may hold a call for a start, or send it to a bad version on the new node',
    matches({ troubles }, { began, ended, client }) {
      const isMet = (kinds: string[], server?: string) => troubles.between(began - 2000, ended, kinds, server)
      return isMet(['drain', 'members']) && isMet(['update', 'bad-update'], client.server)
    },
  },
  {
    what: 'a drain hands each name over once, so a new key that takes a name meanwhile is left out',
    matches: ({ troubles }, { began, ended, client }) =>
      client.person.isSuccessor &&
      troubles.between(client.calls[0].began, client.calls[0].ended, ['drain', 'members']) &&
      troubles.between(began, ended, ['drain', 'members']),
  },
  {
    what: "an unused shared process makes way for a session's own, also after an update, so its next call starts it again",
    matches(stage, { client, error }) {
      const { isolation, replicas } = stage.server(client.server)
      const hasEditor = stage.clients.some((each) => each?.server === client.server && each.kind === 'editor')
      return !error && isolation === 'auto' && replicas !== 1 && hasEditor && client.state === 'shared'
    },
  },
  {
    what: 'a call waits through every one of several updates in a row of a slow server that holds a device',
    matches(stage, { client: { server }, error, began, ended }) {
      const trials = stage.cluster.lines.filter(
        ({ at, event, fields }) =>
          event === 'replica-trial-starting' && fields.server === server && at > began && at < ended,
      )
      return error?.code === 'abandoned' && stage.server(server).device && trials.length >= 3
    },
  },
]

/** Writes that are lost without a notice. */
export const knownLosses: Known[] = [
  {
    what: 'a first process that starts without a majority has no record, so its loss has no notice',
    matches({ cluster: { machines }, troubles }, { client, ended }) {
      const lacksMajority = (at: number): boolean =>
        2 * machines.filter(({ id }) => troubles.between(at, at, outages, id)).length >= machines.length
      const writes = client.calls.filter((call) => call.tool === 'put' && !call.error && call.ended <= ended)
      return (
        client.state !== 'durable' &&
        writes.every((write) => lacksMajority(write.ended)) &&
        troubles.between(ended, Infinity, ['down'])
      )
    },
  },
  {
    what: 'below feature level 5, a session that is served on both sides of a partition loses one side without a notice',
    matches({ cluster, troubles }, { client, began, ended }) {
      const raised = cluster.lines.find(
        ({ event, fields }) => event === 'feature-level-raised' && fields.featureLevel >= levelOf.userProcesses,
      )
      const hasOwnProcess = client.kind === 'editor' && client.state !== 'durable'
      return hasOwnProcess && ended < (raised?.at ?? Infinity) && troubles.between(began, ended, ['cut'])
    },
  },
  {
    what: 'a keyed call outlives its client, and may then move the process and take the notice',
    matches: (_, { client, began }) =>
      client.kind === 'http' &&
      client.state === 'principal' &&
      client.calls.some(({ error, ended }) => error?.code === 'abandoned' && ended < began && began - ended < 10_000),
  },
]

/** Calls that fail while a status says that their server serves. */
export const knownInStatus: Known[] = [
  {
    what: "a node's status does not show the open breaker of another node",
    matches: (stage, { client, error }) =>
      stage.server(client.server).flaw === 'hangs' && /circuit breaker/.test(error.message),
  },
]

/** Notes the fault, if it is one of these. */
export function isKnown(faults: Known[], stage: Stage, call): boolean {
  const known = faults.find(({ matches }) => matches(stage, call))
  if (known !== undefined) stage.knownFaults.add(known.what)
  return known !== undefined
}
