import { level3KeysIn } from '../../../model/level-3-keys.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { redacted } from '../../../model/secrets.ts'
import { inputDepthMax, isDeeperThan } from '../../../state/machine/frozen-json.ts'
import { isObject } from '../../../std/is-object.ts'
import type { OperationContext } from '../../../operations/operation.ts'
import { quoted } from '../../../operations/validation.ts'
import { redirectedCredentials } from './core/redirected-credentials.ts'
import { checkEntry, openEntry, toRegistration } from './registration.ts'
import type { Registry } from './registry.ts'
import { registrationsMax, type Registration } from './state/registry.ts'

/** The changes that the API can make to the registry. Each is validated first, and is a single log entry. */
export class RegistryChanges {
  readonly #registry: Registry

  constructor(registry: Registry) {
    this.#registry = registry
  }

  /** Returns warnings about the entry. */
  async add(name: string, entry: Entry, { timeoutMs, idempotencyKey }: Write): Promise<readonly string[]> {
    checkInput(entry)
    const { warnings, registration, disabled } = await this.#prepare(name, entry)
    const isTaken = this.#registry.own(name) !== undefined
    const result = isTaken
      ? 'taken'
      : await this.#registry.state.propose('add', { name, registration, disabled }, { timeoutMs, idempotencyKey })
    if (result === 'taken')
      throw new OperatingError('conflict', `server "${name}" already exists; update it or choose another name`)
    if (result === 'full')
      throw new OperatingError('conflict', `the registry is limited to ${registrationsMax} servers`)
    return warnings
  }

  /** Applies a JSON merge patch. If another update gets in between, the patch is applied to the result of that one. */
  async update(
    name: string,
    { disabled, ...patch }: Entry & { disabled?: boolean | undefined },
    { timeoutMs }: Write,
  ): Promise<readonly string[]> {
    const registry = this.#registry
    checkInput(patch)
    if (disabled !== undefined && Object.keys(patch).length === 0) {
      if ((await registry.state.propose('setDisabled', { name, disabled }, { timeoutMs })) === 'not-found')
        throw notFound(name)
      return []
    }
    await registry.state.barrier(timeoutMs)
    for (let attempt = 0; attempt < updateAttemptsMax; attempt += 1) {
      const source = registry.entries.get(name)?.source
      const current = registry.state.tables.registered.get(name)
      if (source === undefined) throw notFound(name)
      if (source !== 'api' || current === undefined) throw notRegistered(name)
      const stored = openEntry(name, current, registry)
      const { registration, warnings, written } = await this.#prepare(name, mergePatch(stored, patch))
      const redirected = redirectedCredentials(stored, written, patch)
      if (redirected.length > 0)
        throw new OperatingError(
          'bad-request',
          `${redirected.join(', ')}: stored credentials are not sent to a new origin or issuer; repeat each value in this update, or set it to null`,
        )
      const update = { name, registration, disabled: disabled ?? null, revision: current.revision }
      if ((await registry.state.propose('update', update, { timeoutMs })) === 'done') return warnings
    }
    throw new OperatingError('conflict', `server "${name}" is being updated by others; try again`, { retry: 'after' })
  }

  async remove(name: string, { timeoutMs, idempotencyKey }: Write): Promise<void> {
    const result = await this.#registry.state.propose('remove', { name }, { timeoutMs, idempotencyKey })
    if (result !== 'done') throw this.#registry.entries.has(name) ? notRegistered(name) : notFound(name)
  }

  async restart(name: string, { timeoutMs, idempotencyKey }: Write): Promise<void> {
    const result = await this.#registry.state.propose('restart', { name }, { timeoutMs, idempotencyKey })
    if (result === 'not-found') throw notFound(name)
    if (result === 'disabled') throw new OperatingError('conflict', `server "${name}" is disabled; enable it instead`)
  }

  /** `disabled` is stored apart from the entry, so a disabled entry is validated in full too. */
  async #prepare(name: string, { disabled, ...entry }: Entry): Promise<Prepared> {
    const checked = checkEntry(name, entry, this.#registry)
    const newKeys = level3KeysIn(checked.server)
    if (newKeys.length > 0) await this.#registry.state.requireLevel(3, `server "${name}": ${newKeys.join(', ')}`)
    const registration = await toRegistration(checked, this.#registry)
    const { config, warnings, written } = checked
    return { registration, disabled: disabled === true || config.disabled, warnings, written }
  }
}

type Entry = Readonly<Record<string, unknown>>
type Write = Pick<OperationContext, 'timeoutMs' | 'idempotencyKey'>
type Prepared = { registration: Registration; disabled: boolean; warnings: readonly string[]; written: Entry }

const updateAttemptsMax = 32
const entryBytesMax = 512 * 1024

export function notFound(name: string): OperatingError {
  return new OperatingError('not-found', `server ${quoted(name)} not found`)
}

function notRegistered(name: string): OperatingError {
  return new OperatingError(
    'conflict',
    `server "${name}" is defined by a node's own configuration, so the API can only enable, disable and restart it; edit the file and run "config reload"`,
  )
}

function checkInput(entry: Entry): void {
  for (const [field, value] of Object.entries(entry)) {
    if (isDeeperThan(value, inputDepthMax / 2)) throw new OperatingError('bad-request', `${field}: nested too deeply`)
    // Sending back what `server show` returned would otherwise overwrite the real secret.
    if (JSON.stringify(value ?? null).includes(redacted))
      throw new OperatingError(
        'bad-request',
        `${field}: contains "${redacted}"; send the real value or leave the field out`,
      )
  }
  if (Buffer.byteLength(JSON.stringify(entry)) > entryBytesMax)
    throw new OperatingError('too-large', `a server definition is limited to ${entryBytesMax} bytes`)
}

/** RFC 7396: objects merge, null deletes, and anything else replaces. */
function mergePatch(target: unknown, patch: Entry): Entry {
  const merged = new Map(Object.entries(isObject(target) ? target : {}))
  for (const [key, value] of Object.entries(patch)) {
    if (value === null) merged.delete(key)
    else if (value !== undefined) merged.set(key, isObject(value) ? mergePatch(merged.get(key), value) : value)
  }
  return Object.fromEntries(merged)
}
