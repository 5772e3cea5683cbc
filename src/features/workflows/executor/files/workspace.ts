/**
 * The files of one attempt on its executing node: a directory, a URL, or streams for an HTTP API. The polls of a step
 * share one workspace.
 */
import { groupOf, type Parts, type StoredBlob } from '../../../../blobs/keys.ts'
import type { InputFile, OutputFile, StepFiles } from '../../../../mcp/calls/step-files.ts'
import type { CallerIdentity } from '../../../../model/identity/caller.ts'
import type { NodeId } from '../../../../model/ids.ts'
import { describeError, OperatingError } from '../../../../model/operating-error.ts'
import { pause } from '../../../../std/pause.ts'
import type { StoredFiles } from '../../core/ports.ts'
import type { RuntimeOptions } from '../../runtime/options.ts'
import type { Failure, FileRequest, StepFile } from '../../state/records.ts'
import { fileLimits, fileNameProblem, placeholdersOf, quotedName } from '../../base/file-names.ts'
import { FileError, type StepDirectory } from '../../runtime/files/directory.ts'
import { filePrefix, withinLimit } from '../../runtime/files/file-blobs.ts'
import { invalidStepUrl, stepUrl, type FileAccess, type FileAnswer } from '../../runtime/files/step-url.ts'

export type WorkspaceSetup = FileRequest & {
  readonly run: string
  readonly task: string
  readonly server: string
  readonly caller: CallerIdentity
}

const replicationRetryMs = 1000

export class Workspace {
  readonly id: string
  readonly #options: RuntimeOptions
  readonly #setup: WorkspaceSetup
  readonly #prefix: string
  readonly #closed = new AbortController()
  readonly #inputs = new Map<string, StoredBlob>()
  readonly #uploads = new Map<string, StoredBlob>()
  readonly #uploadCounts = new Map<string, number>()
  #prepared: Promise<void> | undefined
  #directory: StepDirectory | undefined
  #url = ''
  #isCollecting = false

  constructor(options: RuntimeOptions, setup: WorkspaceSetup) {
    this.id = options.random.uuid()
    this.#options = options
    this.#setup = setup
    this.#prefix = filePrefix(setup.run, setup.task)
  }

  get isClosed(): boolean {
    return this.#closed.signal.aborted
  }

  /** Provides the input files, and returns the arguments with the real `step.dir` and `step.url`. */
  async prepare(argumentsText: string): Promise<string> {
    const { dir, url } = placeholdersOf(this.#setup.run)
    await (this.#prepared ??= this.#provide(argumentsText.includes(dir), argumentsText.includes(url)))
    const escaped = (text = ''): string => JSON.stringify(text).slice(1, -1)
    return argumentsText.replaceAll(dir, () => escaped(this.#directory?.path)).replaceAll(url, () => escaped(this.#url))
  }

  /** Call it after `prepare`. */
  streams(): StepFiles {
    const { blobs } = this.#options
    const input = (blob: StoredBlob): InputFile => ({
      bytes: blob.bytes,
      sha256: blob.key.slice(-64),
      read: () => this.#whileOpen(blobs.stream(blob)),
    })
    const output = (name: string): OutputFile => ({
      write: async (parts) => {
        this.#uploads.set(name, await blobs.write(this.#prefix, this.#whileOpen(withinLimit(name, parts))))
      },
    })
    // What an earlier poll has saved must not pass for the response to this one.
    if (this.#url === '') this.#uploads.clear()
    return {
      inputs: new Map(Array.from(this.#inputs, ([name, blob]) => [name, input(blob)])),
      outputs: new Map(this.#setup.out.map((name) => [name, output(name)])),
    }
  }

  /** Serves the step's URL. */
  async access(request: FileAccess, from: NodeId): Promise<FileAnswer> {
    const { name } = request
    const { out } = this.#setup
    this.#checkOpen()
    if (request.kind === 'read') {
      const blob = this.#uploads.get(name) ?? this.#inputs.get(name)
      if (blob !== undefined) return { blob }
      throw new OperatingError(
        'not-found',
        `the step has no file ${quotedName(name)}; files.in has ${listed([...this.#inputs.keys()])}`,
      )
    }
    if (!out.includes(name))
      throw new OperatingError(
        'bad-request',
        fileNameProblem(name) ?? `${quotedName(name)} is not an output file; files.out has ${listed(out)}`,
      )
    if (request.kind === 'end-upload') {
      await this.#options.blobs.fetch(request.blob, from)
      this.#checkOpen()
      this.#uploads.set(name, request.blob)
      return {}
    }
    const count = (this.#uploadCounts.get(name) ?? 0) + 1
    if (count > fileLimits.uploads)
      throw new OperatingError(
        'conflict',
        `an attempt may upload ${quotedName(name)} at most ${fileLimits.uploads} times`,
      )
    this.#uploadCounts.set(name, count)
    return { prefix: this.#prefix }
  }

  /** Stores the output files on a majority. It waits for one until the workspace is closed. Never rejects. */
  async collect(): Promise<StoredFiles> {
    this.#isCollecting = true
    const { out } = this.#setup
    const files: StepFile[] = []
    const store = (name: string): Promise<Failure | undefined> =>
      this.#store(name).then(
        ({ key, bytes }) => void files.push({ name, id: key, bytes }),
        (error: unknown) => ({
          code: error instanceof FileError ? error.code : 'storage-failed',
          message: describeError(error),
        }),
      )
    const errors: (Failure | undefined)[] = []
    for (const name of out) errors.push(await store(name))
    const error = errors.find((each) => each !== undefined)
    if (error === undefined) return { files }

    // The tool may have written its work under another name.
    const others = ((await this.#directory?.names()) ?? []).filter(
      (name) => !out.includes(name) && !this.#inputs.has(name) && fileNameProblem(name) === null,
    )
    for (const name of others.slice(0, fileLimits.count - files.length)) await store(name)
    const kept = files.length === 0 ? '' : `; kept for download: ${listed(files.map(({ name }) => name))}`
    return { files, error: { code: error.code, message: error.message + kept } }
  }

  async close(): Promise<void> {
    if (this.#closed.signal.aborted) return
    this.#closed.abort()
    await this.#prepared?.catch(() => undefined)
    await this.#directory?.remove().catch((error: unknown) => {
      this.#options.log.warn('step-directory-not-removed', { run: this.#setup.run, error })
    })
  }

  #checkOpen(): void {
    if (this.#closed.signal.aborted || this.#isCollecting) throw invalidStepUrl()
  }

  async #provide(needsDirectory: boolean, needsUrl: boolean): Promise<void> {
    const { blobs, stepDirectories, state } = this.#options
    // This node may not have applied the update that added the files.
    if (this.#setup.in.some(({ id }) => this.#inputOf(id) === null)) await state.barrier()
    for (const { name, id } of this.#setup.in) {
      const blob = this.#inputOf(id)
      if (blob === null)
        throw new OperatingError(
          'not-found',
          `the input file ${quotedName(name)} is not a file of this run, its parents or their children`,
        )
      this.#inputs.set(name, blob)
    }
    if (needsUrl) this.#url = await stepUrl(this.#options, this.id)
    if (needsDirectory) this.#directory = await stepDirectories.create(this.id, this.#setup.server, this.#setup.caller)
    for (const [name, blob] of this.#inputs)
      await (this.#directory?.write(name, this.#whileOpen(blobs.stream(blob))) ?? blobs.fetch(blob))
  }

  /**
   * The blob of an input file, if it belongs to a run with the same top-level run. A caller could make up any id, so
   * this must be checked. Runs under one top-level run have the same principal, and are deleted together.
   */
  #inputOf(key: string): StoredBlob | null {
    const { files, specs } = this.#options.state.tables
    const rootOf = (run: string): string => {
      const parent = specs.get(run)?.parent
      return parent === undefined ? run : rootOf(parent.run)
    }
    const bytes = files.get(key)
    return bytes !== undefined && rootOf(groupOf(key)) === rootOf(this.#setup.run) ? { key, bytes } : null
  }

  async #store(name: string): Promise<StoredBlob> {
    const { blobs, clock, log } = this.#options
    const parts = this.#directory?.read(name)
    const blob = this.#uploads.get(name) ?? (parts && (await blobs.write(this.#prefix, this.#whileOpen(parts))))
    if (blob === undefined && this.#url === '')
      throw new FileError(
        'file-missing',
        `nothing was saved as ${quotedName(name)}; that needs saveAs and a 2xx from an API, or step.dir or step.url`,
      )
    if (blob === undefined)
      throw new FileError('file-missing', `the tool did not upload the output file ${quotedName(name)} to step.url`)
    for (let tries = 1; ; tries++) {
      try {
        await blobs.replicate(blob)
        return blob
      } catch (error) {
        if (tries === 1) log.warn('step-file-not-replicated', { run: this.#setup.run, step: this.#setup.task, error })
        await pause(Math.min(30, tries) * replicationRetryMs, { clock, signal: this.#closed.signal })
        if (this.#closed.signal.aborted) throw error
      }
    }
  }

  async *#whileOpen(parts: Parts): AsyncGenerator<Uint8Array> {
    for await (const part of parts) {
      if (this.#closed.signal.aborted) throw new OperatingError('cancelled', 'the attempt has ended')
      yield part
    }
  }
}

function listed(names: readonly string[]): string {
  const more = names.length > 10 ? ` and ${names.length - 10} more` : ''
  return names.slice(0, 10).map(quotedName).join(', ') + more || 'no names'
}
