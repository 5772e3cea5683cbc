/**
 * A day's sums as bytes. Names are numbers in a list that the days of a month share. Each field has a column of its
 * own, of variable-length integers, because similar values compress better side by side.
 */
import { omitted, type DaySums, type Visitor } from './sums.ts'

/** It only grows, so an older day stays readable with a newer list. */
export class Names {
  readonly list: string[]
  #ids: Map<string, number> | undefined

  constructor(list = [omitted]) {
    this.list = list
  }

  idOf(name: string): number {
    this.#ids ??= new Map(this.list.map((each, id) => [each, id]))
    let id = this.#ids.get(name)
    if (id === undefined) this.#ids.set(name, (id = this.list.push(name) - 1))
    return id
  }
}

const format = 1

/** Adds the names that the list lacks. */
export function encodeDay(day: DaySums, names: Names): Uint8Array {
  const users: number[] = []
  const counts: number[] = []
  const columns: [number[], number[], number[], number[], number[]] = [[], [], [], [], []]
  const [targets, calls, failures, durations, bytes] = columns
  let previousUser = 0
  for (const [user, cells] of numbered(day.users, names)) {
    users.push(user - previousUser)
    counts.push(cells.size)
    previousUser = user
    let previous = 0
    for (const [target, sums] of numbered(cells, names)) {
      targets.push(target - previous)
      calls.push(sums.calls)
      failures.push(sums.failures)
      durations.push(Math.round(sums.durationMs))
      bytes.push(sums.resultBytes)
      previous = target
    }
  }
  return packed([[format, users.length, targets.length], users, counts, ...columns])
}

/** Returns false, and visits nothing, if the bytes are not a day with these names. */
export function decodeDay(bytes: Uint8Array, names: Names, visit: Visitor): boolean {
  const numbers = unpacked(bytes)
  const at = (index: number): number => numbers[index] ?? 0
  const users = at(1)
  const cells = at(2)
  const first = 3 + 2 * users
  if (at(0) !== format || numbers.length !== first + 5 * cells) return false
  const walk = (each: (user: number, target: number, cell: number) => void): void => {
    for (let row = 0, user = 0, cell = first; row < users; row += 1) {
      user += at(3 + row)
      for (let left = at(3 + users + row), target = 0; left > 0; left -= 1, cell += 1)
        each(user, (target += at(cell)), cell)
    }
  }
  let highest = 0
  walk((user, target) => (highest = Math.max(highest, user, target)))
  if (highest >= names.list.length) return false
  walk((user, target, cell) =>
    visit(names.list[user] ?? omitted, names.list[target] ?? omitted, {
      calls: at(cell + cells),
      failures: at(cell + 2 * cells),
      durationMs: at(cell + 3 * cells),
      resultBytes: at(cell + 4 * cells),
    }),
  )
  return true
}

function numbered<Value>(byName: ReadonlyMap<string, Value>, names: Names): [number, Value][] {
  return Array.from(byName, ([name, value]): [number, Value] => [names.idOf(name), value]).sort((a, b) => a[0] - b[0])
}

/** Sums exceed 32 bits, so this divides instead of shifting. */
function packed(columns: readonly (readonly number[])[]): Uint8Array {
  const bytes = new Uint8Array(8 * columns.reduce((sum, { length }) => sum + length, 0))
  let end = 0
  for (const column of columns)
    for (const number of column) {
      let rest = Math.min(number, Number.MAX_SAFE_INTEGER)
      for (; rest >= 128; rest = Math.floor(rest / 128)) bytes[end++] = 128 + (rest % 128)
      bytes[end++] = rest
    }
  return bytes.subarray(0, end)
}

function unpacked(bytes: Uint8Array): Float64Array {
  const numbers = new Float64Array(bytes.length)
  let count = 0
  let value = 0
  let scale = 1
  for (let at = 0; at < bytes.length; at += 1) {
    const byte = bytes[at] ?? 0
    value += (byte & 127) * scale
    scale *= 128
    if (byte >= 128) continue
    numbers[count++] = value
    value = 0
    scale = 1
  }
  return numbers.subarray(0, count)
}
