/** Helpers for tests that start nodes from images of their disks. */
import { expect } from 'vitest'
import { adminKey } from '../world/cluster.ts'

export const verdictOf = async (cluster, machine) =>
  (await cluster.send(adminKey, 'GET /status', undefined, { machine, timeoutMs: 5000 })).body.verdict

/** Resolves with the machine's verdict once it meets the condition. */
export async function verdictWhen(cluster, machine, condition: (verdict) => unknown, withinMs = 120_000) {
  let verdict
  const isMet = async () => (verdict = await verdictOf(cluster, machine)) && condition(verdict)
  await cluster.waitFor(() => `${machine.id}: ${String(condition)}: ${JSON.stringify(verdict)}`, isMet, withinMs)
  return verdict
}

/** The keys of a linearizable read through this machine, or null if it answers none. */
export async function keysOn(cluster, machine): Promise<string[] | null> {
  const { status, body } = await cluster.send(adminKey, 'GET /kv?limit=1000', undefined, { machine, timeoutMs: 3000 })
  if (status !== 200) return null
  expect(body.next ?? null).toBeNull()
  return body.entries.map(({ key }) => key)
}

/** What a machine's disk holds of the entries that it knows to be committed. */
export function committedOn({ log: { snapshot, entries, hardState } }) {
  return structuredClone({ snapshot, entries: entries.filter(({ index }) => index <= hardState.commit) })
}

export const cutPower = (machines): void => machines.forEach((machine) => machine.cutPower())
