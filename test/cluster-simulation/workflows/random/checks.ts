/** Judges a seed by the servers' ledger and the public views. It reads no record of the engine. */
import { namesIn, type Definitions } from './definitions.ts'
import { pathOf, tasksIn, type Operator } from './operator.ts'
import { habits, retryAfterMs, type Entry } from './servers.ts'
import { marker } from './zones.ts'

export type History = Pick<Operator, 'ids' | 'consents' | 'retries' | 'settled' | 'warnings' | 'runs' | 'seen'> & {
  readonly definitions: Definitions
  readonly ledger: readonly Entry[]
  readonly failedKeys: readonly { path: string; run: string }[]
  readonly hadFaults: boolean
}

export function violationsIn(history: History): string[] {
  const checks = [
    repeatedWrites,
    needlessUndos,
    unreportedWrites,
    droppedItems,
    falselyFailedKeys,
    lateWrites,
    writtenMarkers,
    wrongMaskingWarnings,
    ignoredWaits,
    hiddenOutages,
  ]
  return [...new Set(checks.flatMap((check) => [...check(history)]))]
}

const isWithin = (path: string, outer: string): boolean =>
  path === outer || (path.startsWith(outer) && './['.includes(path[outer.length]))

const writesIn = (ledger: readonly Entry[]): Entry[] => ledger.filter(({ isApplied, isUndo }) => isApplied && !isUndo)
const isOfSameTask = (one: Entry, other: Entry): boolean => one.run === other.run && one.path === other.path

/** The writes that have not been undone, before this entry or at the end. */
function inPlace(ledger: readonly Entry[], before?: Entry): Entry[] {
  let writes = []
  for (const entry of ledger) {
    if (entry === before) break
    if (!entry.isApplied) continue
    if (entry.isUndo) writes = writes.filter((write) => !isOfSameTask(write, entry))
    else writes.push(entry)
  }
  return writes
}

const hasOnce = ({ definitions }: History, path: string): boolean =>
  definitions.along(path).some(({ source }) => source.once)

/** Whether validation has said this about the `retry` of a step on the path. */
const wasWarned = ({ warnings }: History, path: string, phrase: string): boolean =>
  [...warnings].some((text) => text.includes(phrase) && namesIn(path).some((name) => text.includes(`.${name}.retry:`)))

const wasRetried = ({ retries }: History, { root, at }: Entry, since = 0): boolean =>
  retries.some((retry) => retry.root === root && retry.at >= since && retry.at <= at)

/** A write happens once for each task and each key, unless it was undone or a person asked. */
function* repeatedWrites(history: History) {
  const { ledger, definitions, consents } = history
  for (const write of writesIn(ledger)) {
    const { path, root } = write
    const steps = definitions.along(path)
    if (write.tool === 'put' && steps.at(-1).source.idempotent) continue
    const earlier = inPlace(ledger, write).findLast(
      (each) => each.path === path && (each.root === root || hasOnce(history, path)),
    )
    if (earlier === undefined) continue
    const isAsked = consents
      .filter(({ at }) => at >= earlier.at && at <= write.at)
      .some((each) => (each.path ? isWithin(path, each.path) : each.root === root && namesIn(path).includes(each.step)))
    const retried = steps.findIndex(({ source }) => source.workflow && source.retry)
    const endsEachAttempt = retried !== -1 && steps.slice(retried + 1).some(({ isFinally }) => isFinally)
    const isOfChildRetry = earlier.root === root && (endsEachAttempt || wasWarned(history, path, 'a second time'))
    if (!isAsked && !isOfChildRetry) yield `repeated: ${path} was written at ${earlier.at} and at ${write.at}`
  }
}

/** Only a person has a write undone that may not be there. */
function* needlessUndos(history: History) {
  const { ledger } = history
  for (const undo of ledger.filter(({ isApplied, isUndo }) => isApplied && isUndo))
    if (!inPlace(ledger, undo).some((write) => isOfSameTask(write, undo)) && !wasRetried(history, undo))
      yield `needless undo: ${undo.path} was not in place at ${undo.at}`
}

/** After a rollback, each write that it should have undone is gone or reported. */
function* unreportedWrites({ ledger, definitions, runs }: History) {
  const lineageOf = (id?: string) => (id === undefined ? [] : [runs.get(id), ...lineageOf(runs.get(id).parent)])
  for (const { path, run: id } of inPlace(ledger)) {
    const { source } = definitions.along(path).at(-1)
    if (!source.compensate && !source.model) continue
    const lineage = lineageOf(id)
    const isDue = lineage.some(
      (run) =>
        hasRolledBack(run) && !definitions.along(path.slice(run.inputs.at.length)).some(({ isFinally }) => isFinally),
    )
    const isReported = lineage.some(
      (run) =>
        run.status === 'compensation-failed' || run.leftUndone?.some(({ step }) => isWithin(path, pathOf(run, step))),
    )
    if (isDue && !isReported) yield `unreported: ${path} is still in place, and ${id} is ${lineage[0].status}`
  }
}

/** A run has outputs once its steps have succeeded. A termination drops them, so there the steps must tell. */
function hasRolledBack({ terminated, outputs, steps }): boolean {
  if (!terminated) return outputs === null
  return Object.values(steps).some((step) => !step.finally && !step.within && /cancelled|compensat/.test(step.status))
}

/** After a last run on healthy servers, each item was handled or is reported. */
function* droppedItems(history: History) {
  const { ledger, definitions, ids, failedKeys, settled, seen } = history
  const written = new Set(inPlace(ledger).map(({ path }) => path))
  const reported = [...failedKeys.map(({ path }) => path), ...settled]
  const failed = seen.flatMap((run) =>
    tasksIn(run).flatMap(({ key, error }) => (error ? { path: pathOf(run, key), code: error.code } : [])),
  )
  for (const path of definitions.writesFor(ids)) {
    if (!hasOnce(history, path) || written.has(path) || reported.some((outer) => isWithin(path, outer))) continue
    // An item is done if its author tolerates a failure inside it, or its model has answered despite one. A tolerated
    // rejection does not hold the cursor back.
    const isTolerated = failed.some((failure) => {
      if (!isWithin(path, failure.path)) return false
      const [own, ...around] = definitions.along(failure.path).toReversed()
      const isFinal =
        around.some(({ source }) => source.once) || (failure.code === 'rejected' && definitions.workflows.main.remember)
      return own.source.model || (own.source.continueOnError && isFinal)
    })
    if (!isTolerated) yield `dropped: ${path} is not written, and nothing reports it`
  }
}

/** Without a lost node or link, a key is kept as failed only if a write may have happened under it. */
function* falselyFailedKeys({ ledger, failedKeys, hadFaults, seen, definitions }: History) {
  if (hadFaults) return
  // Nobody reads the answer to a call that a person interrupts. A guard can hide it from `failWhen`.
  const unread = seen.flatMap((run) =>
    tasksIn(run)
      .filter(({ kind, status, attempts }) => kind === 'tool' && status === 'cancelled' && attempts > 0)
      .map(({ key }) => pathOf(run, key))
      .filter((path) => definitions.along(path).at(-1).writes),
  )
  const possible = ledger.filter(({ habit }) => habits[habit] !== 'no' || habit === 'error as text')
  for (const { path, run } of failedKeys)
    if (![...unread, ...possible.map((entry) => entry.path)].some((each) => isWithin(each, path)))
      yield `falsely failed: nothing was written under ${path}, whose key ${run} has kept`
}

/** Nothing follows its own undo, or builds on a step that `finally` has cleaned up after. */
function* lateWrites(history: History) {
  const { ledger, definitions } = history
  const factsOf = ({ path }: Entry) => definitions.along(path).at(-1)
  for (const write of ledger.filter(({ isUndo, isApplied, isReplay }) => !isUndo && (isApplied || isReplay))) {
    const earlier = ledger.slice(0, ledger.indexOf(write)).filter((each) => each.run === write.run && each.isApplied)
    const undo = earlier.findLast((each) => each.isUndo && each.path === write.path)
    if (undo !== undefined && earlier.some(({ key, at }) => key === write.key && at < undo.at))
      yield `late: ${write.path} follows its undo under the same idempotency key`

    const cleanup = earlier.findLast((each) => factsOf(each).isFinally)
    if (cleanup === undefined || factsOf(write).isFinally || wasRetried(history, write, cleanup.at)) continue
    const basis = inPlace(earlier).find(
      ({ path }) =>
        namesIn(path).some((name) => factsOf(write).after.includes(name)) &&
        earlier.findLast((each) => each.path === path).at < cleanup.at,
    )
    if (basis !== undefined && !wasWarned(history, write.path, '"finally"'))
      yield `late: ${write.path} builds on ${basis.path} after the finally step ${cleanup.path}`
  }
}

/** Only cleaning up sends a marker in place of a masked value. */
function* writtenMarkers({ ledger, definitions }: History) {
  for (const { path, isUndo, hasMarker } of ledger)
    if (hasMarker && !isUndo && !definitions.along(path).some(({ isFinally }) => isFinally))
      yield `masked: ${path} was sent with the marker`
}

/** A run warns if it has read a masked result, and never without masked values. */
function* wrongMaskingWarnings({ seen, definitions }: History) {
  for (const run of seen) {
    const hasRead = tasksIn(run).some(({ output }) => JSON.stringify(output ?? null).includes(`"zone":"${marker}"`))
    if (hasRead && run.warning === undefined) yield `unwarned: ${run.id} has read a masked result`
    if (definitions.zones.servers.length === 0 && run.warning !== undefined) yield `false warning: ${run.warning}`
  }
}

/** A step of a top-level run repeats a request only after the wait that the API's 409 has named. */
function* ignoredWaits(history: History) {
  const { ledger, hadFaults } = history
  for (const [index, refused] of hadFaults ? [] : ledger.entries()) {
    if (refused.habit !== '409' || refused.run !== refused.root || !/^(post|put)$/.test(refused.tool)) continue
    const next = ledger.slice(index + 1).find((each) => isOfSameTask(each, refused) && !each.isUndo)
    if (next !== undefined && next.at < refused.at + retryAfterMs && !wasRetried(history, next, refused.at))
      yield `impatient: ${next.path} was repeated ${next.at - refused.at} ms after a 409`
  }
}

/** Outside `once`, a read with `continueOnError` fails after its three attempts, and does not wait out an outage. */
function* hiddenOutages(history: History) {
  const { seen, definitions, retries, hadFaults } = history
  for (const run of hadFaults ? [] : seen) {
    if (run.parent !== undefined || retries.some(({ root }) => root === run.id)) continue
    for (const { key, kind, attempts } of tasksIn(run)) {
      const path = pathOf(run, key)
      const { tool, continueOnError } = definitions.along(path).at(-1).source
      if (kind === 'tool' && tool === 'get' && continueOnError && !hasOnce(history, path) && attempts > 3)
        yield `hidden outage: ${path} of ${run.id} has made ${attempts} attempts`
    }
  }
}
