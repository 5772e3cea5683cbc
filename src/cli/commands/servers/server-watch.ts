/**
 * `server update --upload DIR --watch` deploys each change of a folder as an ordinary version, with a quick rollout.
 * The cluster finishes or rolls back that rollout by itself, and the entry does not record the watch. So this command
 * may end at any moment, and leaves nothing to undo.
 */
import { stat } from 'node:fs/promises'
import path from 'node:path'
import {
  isSettled,
  serverFollow,
  serverShow,
  serverUpdate,
  type LogLine,
} from '../../../features/servers/management/operations.ts'
import { OperatingError, type ErrorCode } from '../../../model/operating-error.ts'
import type { View } from '../../../operations/operation.ts'
import { isObject } from '../../../std/is-object.ts'
import { pause } from '../../../std/pause.ts'
import { printLogLine } from '../../printers/server-printers.ts'
import { oneLine, say, warn } from '../../printers/terminal.ts'
import { FolderChanges } from './folder-changes.ts'
import { reading, uploadScanned } from './send-upload.ts'
import { confirmLosses } from './server-consent.ts'
import { printInstallOutput } from './server-package.ts'
import { isBehind } from './server-rollout.ts'
import { sourceOf, type UploadOptions } from './server-upload.ts'
import type { ServerInvocation } from './server.ts'
import { contentHashOfScan, scanForUpload } from './upload-directory.ts'

type Server = View<typeof serverShow.output>
type Change = { readonly name: string; readonly [key: string]: unknown }

const pollMs = 100
const reconnectMs = 1000
/** No edit can correct these. */
const finalCodes = new Set<ErrorCode>(['unauthenticated', 'denied', 'not-found', 'upgrade-required', 'change-refused'])

/** `changeOf` gives the update that the command's other flags stand for. */
export async function watchUpload(
  invocation: ServerInvocation,
  changeOf: (invocation: ServerInvocation) => Promise<Change>,
): Promise<void> {
  const { terminal, client, options, name } = invocation
  const { upload: directory } = options as UploadOptions
  if (directory === undefined || !(await isDirectory(directory)))
    throw new OperatingError(
      'bad-request',
      `--watch needs a directory, as in: server update ${name} --upload . --watch`,
    )
  if ((await client.call(serverShow, { name })).disabled)
    throw new OperatingError('conflict', `server ${name} is disabled; enable it first`)

  // A relative path would not survive a build that replaces the working directory.
  const folder = path.resolve(directory)
  using changes = new FolderChanges(folder)
  const ended = new AbortController()
  const signal = AbortSignal.any([ended.signal, terminal.interrupted])
  const logs = printStderr(invocation, signal)
  try {
    const watch = new Watch(invocation, folder, changes, await changeOf(invocation))
    await watch.deploy()
    say(terminal, `watching ${directory} for changes; press Ctrl-C to stop`)
    for (await changes.next(signal); !signal.aborted; await changes.next(signal))
      await watch.deploy().catch(async (error: unknown) => {
        if (!(error instanceof OperatingError) || finalCodes.has(error.code) || signal.aborted) throw error
        // A save can disturb the packing of the one before it. The next attempt then follows at once.
        if (!(await changes.hasChanged(signal))) say(terminal, `error: ${error.message}; save a file to try again`)
      })
  } catch (error) {
    if (!terminal.interrupted.aborted) throw error
    say(terminal, `if an update of server ${name} has begun, the cluster finishes it, or rolls it back`)
  } finally {
    ended.abort()
    await logs
  }
}

const isDirectory = async (place: string): Promise<boolean> =>
  (await stat(place).catch(() => null))?.isDirectory() === true

class Watch {
  readonly #invocation: ServerInvocation
  readonly #directory: string
  readonly #changes: FolderChanges
  /** Each update repeats it, because the rollback of a broken edit also undoes the other flags. */
  readonly #flags: Change
  /** Notes and warnings are printed only the first time. */
  readonly #said = new Set<string>()
  /** The content hash of the files that were deployed last, whether they have worked or not. */
  #deployed: string | null = null
  #isMissing = false

  constructor(invocation: ServerInvocation, directory: string, changes: FolderChanges, flags: Change) {
    this.#invocation = invocation
    this.#directory = directory
    this.#changes = changes
    this.#flags = flags
  }

  /** Does nothing if no file of the upload has changed. */
  async deploy(): Promise<void> {
    const invocation = this.#invocation
    const { terminal, client, name } = invocation
    const startedAt = performance.now()
    const { definition } = await client.call(serverShow, { name })
    const source = sourceOf(invocation, this.#directory, this.#flags, definition ?? {})
    for (const each of ['', ...source.include]) this.#changes.poll(each)
    const wasMissing = this.#isMissing
    this.#isMissing = !(await isDirectory(this.#directory))
    if (this.#isMissing) return wasMissing ? undefined : say(terminal, `${this.#directory} is gone; waiting for it`)
    this.#changes.watch('')
    const { scanned, contentHash } = await reading(terminal, source, async () => {
      const found = await scanForUpload(source, terminal.interrupted, (each) => this.#changes.watch(each))
      return { scanned: found, contentHash: await contentHashOfScan(found, terminal.interrupted) }
    })
    if (contentHash === this.#deployed) return
    this.#sayOnce(say, scanned.notes)
    this.#sayOnce(warn, scanned.warnings)

    const { keys, warnings } = await uploadScanned(invocation, scanned)
    this.#sayOnce(warn, warnings)
    const given = this.#flags['package']
    const change = { ...this.#flags, package: { ...(isObject(given) && given), ...keys }, quick: true }
    await confirmLosses(invocation, () => client.call(serverUpdate, { ...change, dryRun: true }))
    const changed = await client.call(serverUpdate, change)
    this.#deployed = contentHash
    this.#sayOnce(warn, changed.warnings)
    const server = await this.#outcomeOf(changed)
    this.#report(server, changed.rolloutId ?? null, performance.now() - startedAt)
  }

  /** Waits until the version serves, or has failed. The cluster bounds each step. */
  async #outcomeOf({ rolloutId, version }: View<typeof serverUpdate.output>): Promise<Server> {
    const { terminal, client, name } = this.#invocation
    let shownStep: string | null = null
    for (;;) {
      await pause(pollMs, { signal: terminal.interrupted })
      const server = await client.call(serverShow, { name })
      const isLate = typeof rolloutId === 'number' && isBehind(server, { rolloutId, version })
      if (!isLate && !server.updating && isSettled(server)) return server
      const step = server.install?.error === null ? server.install.step : null
      if (step !== null && step !== shownStep) say(terminal, oneLine(`  installing: ${(shownStep = step)}`))
    }
  }

  #report(server: Server, rolloutId: number | null, tookMs: number): void {
    const { terminal, report, name } = this.#invocation
    const { rollout, version, install, isServing, problem } = server
    const hasFailed = rollout.id === rolloutId && rollout.status === 'rolled-back'
    // The server also shows the failed install of an earlier version.
    if (install?.error && (hasFailed || !isServing)) printInstallOutput(terminal, install)
    if (hasFailed) say(terminal, oneLine(`version ${rollout.version} failed: ${rollout.reason}`))
    const time = hasFailed ? 'again' : `after ${(tookMs / 1000).toFixed(1)} s`
    const state = isServing ? `serves ${time}` : `does not work: ${problem}`
    report(server, oneLine(`version ${version} of server ${name} ${state}`))
  }

  #sayOnce(print: typeof say, texts: readonly string[]): void {
    for (const text of texts) {
      if (!this.#said.has(text)) print(this.#invocation.terminal, text)
      this.#said.add(text)
    }
  }
}

/** Prints new lines until the signal aborts. If the stream breaks, it asks again, possibly another node. */
async function printStderr({ terminal, client, options, name }: ServerInvocation, signal: AbortSignal): Promise<void> {
  while (!signal.aborted) {
    try {
      for await (const { event, data } of client.stream(serverFollow, { name, limit: 0, follow: true }, { signal })) {
        if (event !== 'line') continue
        const line = JSON.parse(data) as LogLine
        if (options.json) say(terminal, line.text)
        else printLogLine(terminal, line)
      }
    } catch (error) {
      if (error instanceof OperatingError && error.code === 'denied')
        return warn(terminal, `the server's stderr is not shown: ${error.message}`)
    }
    await pause(reconnectMs, { signal })
  }
}
