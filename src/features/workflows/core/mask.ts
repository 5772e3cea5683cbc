/** Hides the secret inputs of a run in its texts and values. */
import { redacted } from '../../../model/secrets.ts'
import { isObject } from '../../../std/is-object.ts'
import { stringifyJson } from '../../../std/json-budget.ts'
import { KnownSecrets, secretLengthMin } from '../../../std/log/known-secrets.ts'
import type { Failure, RunUpdate } from '../state/records.ts'

/** A shorter secret is hidden only where it is a whole value. */
const inTextLengthMin = 4
/** Each secret costs a search of every text. A run with more has all its texts hidden. */
const secretsMax = 256

export class Mask {
  readonly #whole: ReadonlySet<string>
  readonly #short: readonly string[]
  readonly #known: KnownSecrets
  readonly #pattern: RegExp | undefined

  /** Hides the strings and numbers inside `secrets`, and whatever `pattern` matches. */
  constructor(secrets: readonly unknown[], pattern?: RegExp) {
    this.#whole = new Set(secrets.flatMap(leavesOf))
    const searched = [...this.#whole].slice(0, secretsMax)
    this.#short = searched.filter(({ length }) => length >= inTextLengthMin && length < secretLengthMin)
    this.#known = new KnownSecrets(searched)
    this.#pattern = pattern
  }

  text(text: string): string {
    if (this.#whole.has(text) || this.#whole.size > secretsMax) return redacted
    const masked = this.#short.reduce((rest, secret) => rest.replaceAll(secret, redacted), this.#known.mask(text))
    return this.#pattern === undefined ? masked : masked.replaceAll(this.#pattern, redacted)
  }

  /** A message may have been shortened in the middle of a secret. */
  message(text: string): string {
    const masked = this.text(text)
    const start = this.#known.findUnfinished(masked, secretLengthMin)
    return start === null ? masked : masked.slice(0, start) + redacted
  }

  value(value: unknown): unknown {
    if (typeof value === 'string') return this.text(value)
    if (Array.isArray(value)) return value.map((item) => this.value(item))
    if (isObject(value))
      return Object.fromEntries(Object.entries(value).map(([key, member]) => [this.#key(key), this.value(member)]))
    return leavesOf(value).some((digits) => this.#whole.has(digits)) ? redacted : value
  }

  failure<Kind extends Failure>(error: Kind | undefined): Kind | undefined {
    return error && { ...error, message: this.message(error.message) }
  }

  /** Errors are stored as plain text, and reach lists, traces and parent runs. */
  update(update: RunUpdate): RunUpdate {
    return {
      ...update,
      progress: { ...update.progress, error: this.failure(update.progress.error) },
      tasks: update.tasks.map(([key, task]) => [key, { ...task, error: this.failure(task.error) }]),
    }
  }

  #key(key: string): string {
    return key.length < secretLengthMin ? key : this.#known.mask(key)
  }
}

function leavesOf(value: unknown): string[] {
  if (Array.isArray(value) || isObject(value)) return Object.values(value).flatMap(leavesOf)
  if (value === null || value === undefined || value === '' || typeof value === 'boolean') return []
  return [typeof value === 'string' ? value : stringifyJson(value)]
}
