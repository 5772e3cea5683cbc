/**
 * Keeps a refused machine stopped. A supervisor starts a failed node again, and each start raises the node's generation.
 * So a clone that was refused would soon outrank its original, and take its place at the next reboot. Generations must
 * never fall, because they make ids unique. Instead, the node writes the file `refused` into its data directory, and does
 * not open that directory again until an operator has deleted the file. The systemd unit checks for it too.
 *
 * A wrong file would keep a healthy member down. So it is written only for refusals that no crash or restart can cause:
 *
 * - The node's history has diverged.
 * - Another data directory has taken the node's id. Such errors have the detail `isIdTaken`: see
 *   cluster/consensus/removals.ts and second-process.ts. A pod is exempt, because it gets its id back by restarting.
 *
 * The file is text for the operator. Its first word is the error's code.
 */
import path from 'node:path'
import type { Config } from '../../../../config/schema.ts'
import { describeError, errorCodes, OperatingError } from '../../../../model/operating-error.ts'
import type { Log } from '../../../../std/log/log.ts'
import { syncFolder, type Files } from '../../../../std/os/files.ts'

export class RefusedFile {
  readonly #files: Files
  readonly #log: Log
  readonly #file: string
  readonly #isPod: boolean
  /** The error for which this run has written the file. */
  #recorded: OperatingError | null = null

  constructor({ node, cluster }: Pick<Config, 'node' | 'cluster'>, files: Files, log: Log) {
    this.#files = files
    this.#log = log
    this.#file = path.join(node.dataDir, 'refused')
    this.#isPod = cluster.statefulSet !== null
  }

  /** Throws the error of the earlier refusal, if there was one. Call it before anything opens the data directory. */
  async check(): Promise<void> {
    if (!this.#files.existsSync(this.#file)) return
    // A full disk or a power cut can leave the file empty.
    const text = await this.#files.readFile(this.#file).then(String, () => '')
    const [, word, reason = 'the cluster has refused this node'] = /^([a-z-]+): (.+)/.exec(text) ?? []
    throw new OperatingError(
      errorCodes.find((code) => code === word) ?? 'removed',
      `${reason}; ${this.#adviceFor(word)}`,
    )
  }

  /** Call with the error that ends the node. Returns the error to report. */
  record(error: OperatingError): OperatingError {
    if (this.#recorded !== null) return this.#recorded
    const isIdTaken = error.details?.['isIdTaken'] === true && !this.#isPod
    if (error.code !== 'history-diverged' && !isIdTaken) return error
    const reason = describeError(error).replaceAll('\n', ' ')
    try {
      this.#files.overwriteSync(this.#file, `${error.code}: ${reason}\n${this.#adviceFor(error.code)}\n`, true)
    } catch (failure) {
      this.#log.error('refusal-not-saved', { file: this.#file, error: failure })
      if (!this.#files.existsSync(this.#file)) return error
    }
    this.#recorded = new OperatingError(error.code, `${reason}; ${this.#adviceFor(error.code)}`)
    return this.#recorded
  }

  /** Makes a new file survive a power cut. */
  async sync(): Promise<void> {
    if (this.#recorded !== null) await syncFolder(this.#files, path.dirname(this.#file))
  }

  /** Deleting the file would not mend a history. */
  #adviceFor(code: string | undefined): string {
    if (code === 'history-diverged') return `the file ${this.#file} keeps this node stopped`
    return `this node stays stopped until you delete ${this.#file}`
  }
}
