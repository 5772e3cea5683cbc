import { canonicalize } from 'json-canonicalize'
import type { ConfiguredServer } from '../../../model/server/configured-server.ts'
import { jsonBudget, parseJson } from '../../../std/json/json-budget.ts'
import { sha256Hex } from '../../../std/hash.ts'
import {
  asJsonText,
  detachJson,
  jsonElements,
  jsonScalarAt,
  sliceJson,
  type JsonText,
} from '../../../std/json/json-text.ts'
import { exceedsDepth } from '../../protocol/json-depth.ts'

/**
 * With `pinning`, an admin approves the definitions of a server's tools, so that the server cannot change one
 * unnoticed. This class compares the tools of one replica with the approved definitions. It runs beside the connection
 * to the server, which every listing and call passes, whichever node or API it came through.
 */
export class ToolPinFilter {
  readonly server: Pick<ConfiguredServer, 'name' | 'pinning'>
  readonly #toolPins: ToolPins
  readonly #changed: () => void
  #shared: readonly ToolDefinition[] | null = null
  /** Definitions that only per-session connections have listed, by digest. */
  readonly #perSession = new Map<string, ToolDefinition>()
  /** For each listed name, whether all its definitions are approved. */
  readonly #verdicts = new Map<string, boolean>()
  /**
   * Pinning was turned on while the server was serving, and the tools that it serves are about to become the first
   * approvals.
   */
  #awaitsBaseline: boolean

  /** `changed` is called when the replica's listing has to be published again. */
  constructor(server: ToolPinFilter['server'], pins: ToolPins, changed: () => void, { isServing = false } = {}) {
    this.#awaitsBaseline = isServing && !pins.hasBaseline(server.name)
    this.server = server
    this.#toolPins = pins
    this.#changed = changed
  }

  /** Null until the server has listed its tools. */
  get observed(): readonly ToolDefinition[] | null {
    return this.#shared && [...this.#shared, ...this.#perSession.values()]
  }

  /** Whether calls must wait for the first listing to be fetched and pinned. */
  get isWaiting(): boolean {
    return this.#withholds && (this.#shared === null || !this.#toolPins.hasBaseline(this.server.name))
  }

  observeShared(list: JsonText): void {
    const before = new Set(this.#shared?.map(({ digest }) => digest))
    this.#shared = definitionsOf(list)
    const redefined = new Set(this.#shared.filter(({ digest }) => !before.has(digest)).map(({ name }) => name))
    for (const [digest, { name }] of this.#perSession) if (redefined.has(name)) this.#perSession.delete(digest)
    this.#evaluate()
    this.#toolPins.observed(this)
  }

  observeSession(list: JsonText): void {
    const known = new Set(this.observed?.map(({ digest }) => digest))
    let charactersLeft = perSessionCharactersMax
    for (const { text } of this.#perSession.values()) charactersLeft -= text.length
    const added = definitionsOf(list).filter(
      ({ digest, text }) => !known.has(digest) && (charactersLeft -= text.length) >= 0,
    )
    if (added.length === 0) return
    for (const tool of added) this.#perSession.set(tool.digest, tool)
    this.refresh()
    this.#toolPins.observed(this)
  }

  /** Applies changed approvals. */
  refresh(): void {
    this.#awaitsBaseline &&= !this.#toolPins.hasBaseline(this.server.name)
    this.#evaluate()
    this.#changed()
  }

  /** A tool that the server does not list has no approved definition. */
  mayCall(name: string): boolean {
    return !this.#withholds || this.#verdicts.get(name) === true
  }

  filter(list: JsonText): JsonText {
    if (!this.#withholds) return list
    const shown = definitionsOf(list).filter(
      ({ name, digest }) => this.#verdicts.get(name) !== false && this.#toolPins.isApproved(this.server.name, digest),
    )
    return asJsonText(`[${shown.map(({ text }) => text).join(',')}]`)
  }

  get #withholds(): boolean {
    return this.server.pinning === 'withhold' && !this.#awaitsBaseline
  }

  #evaluate(): void {
    this.#verdicts.clear()
    for (const { name, digest } of this.observed ?? [])
      this.#verdicts.set(
        name,
        this.#verdicts.get(name) !== false && this.#toolPins.isApproved(this.server.name, digest),
      )
  }
}

/** The cluster's approvals. */
export type ToolPins = {
  hasBaseline(server: string): boolean
  isApproved(server: string, digest: string): boolean
  /** The filter is refreshed on every approval from `attach` until `detach`. */
  attach(filter: ToolPinFilter): void
  detach(filter: ToolPinFilter): void
  observed(filter: ToolPinFilter): void
}

export type ToolDefinition = { readonly name: string; readonly digest: string; readonly text: string }

const perSessionCharactersMax = 1024 * 1024

function definitionsOf(list: JsonText): ToolDefinition[] {
  if (!list.trimStart().startsWith('[')) return []
  return jsonElements(list).flatMap((range) => {
    const text = detachJson(sliceJson(list, range))
    const name = jsonScalarAt(text, 'name')
    return typeof name === 'string' ? [{ name, digest: sha256Hex(canonicalText(text)), text }] : []
  })
}

function quotesIn(json: string): number {
  return json.replaceAll(/\\.|[^"\\]+/g, '').length
}

/** Ignores key order and white space. A definition without a canonical form is compared as written. */
function canonicalText(text: string): string {
  try {
    const value = parseJson(text, { ...jsonBudget, depth: 100_000 })
    const canonical = exceedsDepth(value) ? text : canonicalize(value)
    // Parsing drops a repeated key, whose value would still reach clients.
    return quotesIn(canonical) === quotesIn(text) ? canonical : text
  } catch {
    return text
  }
}
