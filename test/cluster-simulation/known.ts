/** Faults of the product that the seeds find and that are not mended yet. They are reported, but fail no seed. Keep this list short. */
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
    what: "an unused shared process makes way for a session's own, so the first run that comes to that replica starts it again",
    matches(stage, { client, error }) {
      const { isolation, replicas } = stage.server(client.server)
      const hasEditor = stage.clients.some((each) => each?.server === client.server && each.kind === 'editor')
      return (
        !error && isolation === 'auto' && replicas !== 1 && hasEditor && ['workflow', 'one-off'].includes(client.kind)
      )
    },
  },
]

/** Whether a write was lost without a notice because the cluster had no majority to record the client's first process. */
export function isKnownLoss({ cluster, troubles, knownFaults }: Stage, { client, ended }): boolean {
  const lacksMajority = (at: number): boolean =>
    2 * cluster.machines.filter(({ id }) => troubles.between(at, at, outages, id)).length >= cluster.machines.length
  const writes = client.calls.filter((call) => call.tool === 'put' && !call.error && call.ended <= ended)
  const isKnown =
    client.state !== 'durable' &&
    writes.every((write) => lacksMajority(write.ended)) &&
    troubles.between(ended, Infinity, ['down'])
  if (isKnown)
    knownFaults.add('a first process that starts without a majority has no record, so its loss has no notice')
  return isKnown
}
