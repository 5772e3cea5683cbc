import { Packr } from 'msgpackr'
import { assert } from '../../std/assert.ts'
import { unpackArray } from '../../std/message-pack.ts'
import { isNodeId } from '../../model/ids.ts'
import { isDigest } from './checks.ts'
import type { DigestCommand } from './checks.ts'
import { isText, isWhole } from './fields.ts'
import { isIdempotencyKey } from './idempotency-cache.ts'
import type { ModuleCommand } from './module-store.ts'

/**
 * Encodes commands as log entries: MessagePack arrays of `[format, idempotency key or null, tag, ...fields]`. Decoding
 * validates every field and limit, and never throws.
 */
export class CommandCodec<Own extends Tagged> {
  readonly #byKind: ReadonlyMap<string, CommandSpec<Own | CoreCommand>>
  readonly #byTag: ReadonlyMap<unknown, CommandSpec<Own | CoreCommand>>

  constructor(specs: CommandSpecs<Own>) {
    const all = Object.entries({ ...coreCommands, ...specs }) as [string, CommandSpec<Own | CoreCommand>][]
    this.#byKind = new Map(all)
    this.#byTag = new Map(all.map(([, spec]) => [spec.tag, spec]))
    assert(this.#byTag.size === all.length, 'command tags are unique')
  }

  encode({ command, idempotencyKey }: Logged<Own>): Uint8Array {
    return packr.pack([format, idempotencyKey, ...this.fields(command)])
  }

  decode(bytes: Uint8Array): Logged<Own> | Malformed {
    const unpacked = unpackArray(bytes, limits)
    if ('flaw' in unpacked) return { malformed: `the entry ${unpacked.flaw}` }
    const { values } = unpacked
    const [formatFound, idempotencyKey, kind] = values
    if (formatFound !== format) return { malformed: `format ${shown(formatFound)} is not known, only ${format}` }
    if (idempotencyKey !== null && !isIdempotencyKey(idempotencyKey))
      return { malformed: 'the idempotency key is invalid' }
    const command = this.#byTag.get(kind)?.parse(values.slice(3))
    return command === undefined
      ? { malformed: `kind ${shown(kind)} is not known, or its fields are not what it takes` }
      : { command, idempotencyKey }
  }

  /** Whether the bytes have a format or tag that this release does not know, as opposed to invalid fields. */
  isUnknown(bytes: Uint8Array): boolean {
    const unpacked = unpackArray(bytes, limits)
    return !('flaw' in unpacked) && (unpacked.values[0] !== format || !this.#byTag.has(unpacked.values[2]))
  }

  /** Equal commands have equal fields. */
  fields(command: Own | CoreCommand): unknown[] {
    const spec = this.#specOf(command)
    return [spec.tag, ...spec.fields(command)]
  }

  title(command: Own | CoreCommand): string {
    return isModuleCommand(command) ? `${command.module} ${command.name}` : this.#specOf(command).title
  }

  #specOf({ kind }: Tagged): CommandSpec<Own | CoreCommand> {
    const spec = this.#byKind.get(kind)
    assert(spec !== undefined, 'every command has a codec')
    return spec
  }
}

export type Tagged = { readonly kind: string }

/** The commands that the state machine handles itself. */
export type CoreCommand = ModuleCommand | DigestCommand

/** A command as it is logged. With an idempotency key it is applied once, and every repeat gets the first result. */
export type Logged<Own> = { readonly command: Own | CoreCommand; readonly idempotencyKey: string | null }

/** Why bytes could not be decoded. */
export type Malformed = { readonly malformed: string }

type CommandSpec<Item> = {
  /** Stored in the log and never reused. Tag 6 is retired. */
  readonly tag: number
  /** Names the operation in error messages. */
  readonly title: string
  fields(command: Item): unknown[]
  parse(fields: readonly unknown[]): Item | undefined
}

export type CommandSpecs<Own extends Tagged> = {
  readonly [Kind in Own['kind']]: Omit<CommandSpec<Own>, 'fields'> & {
    fields(command: Own & { kind: Kind }): unknown[]
  }
}

export function isModuleCommand(command: Tagged): command is ModuleCommand {
  return command.kind === 'module'
}

export function isOneOf<Specs extends object, Item extends Tagged>(
  specs: Specs,
  command: Item,
): command is Extract<Item, { kind: keyof Specs }> {
  return command.kind in specs
}

const coreCommands: CommandSpecs<CoreCommand> = {
  'state-digest': {
    tag: 8,
    title: 'report state digest',
    fields: ({ node, index, digest }) => [node, index, digest],
    parse: stateDigestOf,
  },
  module: {
    tag: 21,
    title: 'write',
    fields: ({ module, name, input }) => [module, name, input],
    parse: ([module, name, input, ...rest]) =>
      isText(module) && isText(name) && typeof input === 'string' && rest.length === 0
        ? { kind: 'module', module, name, input }
        : undefined,
  },
}

const packr = new Packr({ useRecords: false, mapsAsObjects: true, moreTypes: false })

const format = 2

const limits = { depthMax: 4, valuesMax: 2048 }

function stateDigestOf(fields: readonly unknown[]): DigestCommand | undefined {
  const [node, index, digest] = fields
  if (fields.length !== 3 || !isText(node) || !isNodeId(node) || !isWhole(index) || !isDigest(digest)) return undefined
  return { kind: 'state-digest', node, index, digest }
}

function shown(value: unknown): string {
  return typeof value === 'number' ? String(value) : `of type ${typeof value}`
}
