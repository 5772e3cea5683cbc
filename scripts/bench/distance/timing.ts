/** How the rows of the distance benchmark are timed, and those that Quorate and etcd share. */
import { setTimeout as sleep } from 'node:timers/promises'
import { median } from '../../lib/table.ts'

export type Run = { readonly roundTripMs: number; isWanted(row: string): boolean }
/** Each row returns its figure, in round trips unless its name gives another unit. */
export type Rows = Readonly<Record<string, () => Promise<number>>>
export type Figures = ReadonlyMap<string, number>

type Operation = () => Promise<unknown>

export async function measureRows(rows: Rows, run: Run): Promise<Figures> {
  const figures = new Map<string, number>()
  for (const [row, measure] of Object.entries(rows)) if (run.isWanted(row)) figures.set(row, await measure())
  return figures
}

export async function timeOf(operation: Operation): Promise<number> {
  const startedAt = performance.now()
  await operation()
  return performance.now() - startedAt
}

/** The median time in round trips. The first operation only warms up. */
export async function alone(operation: Operation, run: Run, { count = 7, pauseMs = 0 } = {}): Promise<number> {
  const times: number[] = []
  while (times.length <= count) {
    times.push(await timeOf(operation))
    await sleep(pauseMs)
  }
  return median(times.slice(1)) / run.roundTripMs
}

/** Operations begin at a steady rate, 16 in each round trip of a far link, whether or not the earlier ones have ended. */
async function overlapping(operation: Operation, { roundTripMs }: Run): Promise<number> {
  const times: Promise<number>[] = []
  while (times.length < 96) {
    times.push(timeOf(operation))
    await sleep(Math.max(5, roundTripMs / 16))
  }
  return median((await Promise.all(times)).slice(32)) / roundTripMs
}

export function keyValueRows<Node>(
  store: { leader: Node; follower: Node; write(node: Node): Promise<unknown>; read(node: Node): Promise<unknown> },
  run: Run,
): Rows {
  const { leader, follower } = store
  return {
    'write at the leader': () => alone(() => store.write(leader), run),
    'write at a follower': () => alone(() => store.write(follower), run),
    'read at the leader': () => alone(() => store.read(leader), run),
    'read at a follower': () => alone(() => store.read(follower), run),
    'write beside other writes, at the leader': () => overlapping(() => store.write(leader), run),
    'read beside other reads, at a follower': () => overlapping(() => store.read(follower), run),
  }
}
