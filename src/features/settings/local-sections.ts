/**
 * The sections that are not replicated from files: `alerts` and `llm`. A file's section applies on its node alone, and
 * the stored one on all others. A file has a section if that differs from the defaults. Gossip tells the other nodes
 * which it has.
 */
import type { Config } from '../../config/schema.ts'
import { alertsSection } from '../../config/sections/alerts.ts'
import { llmSection } from '../../config/sections/query.ts'
import type { AddressGuard } from '../../std/os/address-guard.ts'
import { sameValue } from '../../std/same-value.ts'
import type { StoredSettings } from './stored-settings.ts'

export const localSectionNames = ['alerts', 'llm'] as const
export type LocalSection = (typeof localSectionNames)[number]
type Values = Pick<Config, LocalSection>

/** What a node gossips about one section. */
export type LocalUse = {
  readonly file: 'none' | 'not-stored' | 'same' | 'different'
  /** Whether the node has a webhook, or a model. */
  readonly works: boolean
}

export const localUseKey = 'settings.local'

let defaults: Values | undefined
export const defaultsOf = (section: LocalSection): unknown =>
  (defaults ??= { alerts: alertsSection.parse({}), llm: llmSection.parse({}) })[section]

export class LocalSections {
  readonly #stored: StoredSettings
  readonly #hasModelFunction: boolean
  readonly #listeners: { readonly section: LocalSection; readonly listener: () => void }[] = []
  #file: Values
  #declared: Partial<Values>

  constructor(file: Values, stored: StoredSettings, hasModelFunction: boolean) {
    this.#stored = stored
    this.#hasModelFunction = hasModelFunction
    this.#file = file
    this.#declared = declaredIn(file)
  }

  /** The sections that this node's file has. */
  get declared(): Partial<Values> {
    return this.#declared
  }

  /** What is in force on this node. `guard` is set if that is the stored section. */
  get<Section extends LocalSection>(section: Section): { value: Values[Section]; guard?: AddressGuard } {
    const stored = section in this.#declared ? undefined : (this.#stored.get(section) as Values[Section] | undefined)
    return stored === undefined ? { value: this.#file[section] } : { value: stored, guard: this.#stored.guard }
  }

  get uses(): Record<LocalSection, LocalUse> {
    const { enabled, webhook } = this.get('alerts').value
    return {
      alerts: { file: this.#fileOf('alerts'), works: enabled && webhook.url !== null },
      llm: { file: this.#fileOf('llm'), works: this.#hasModelFunction || this.get('llm').value.baseUrl !== null },
    }
  }

  reload(file: Values): void {
    const changed = localSectionNames.filter((section) => !sameValue(file[section], this.#file[section]))
    this.#file = file
    this.#declared = declaredIn(file)
    for (const { section, listener } of this.#listeners) if (changed.includes(section)) listener()
  }

  onChanged(section: LocalSection, listener: () => void): void {
    this.#listeners.push({ section, listener })
    this.#stored.onChanged([section], listener)
  }

  #fileOf(section: LocalSection): LocalUse['file'] {
    if (!(section in this.#declared)) return 'none'
    const comparison = this.#stored.compare({ section, name: null, value: this.#file[section] })
    return comparison === 'no' ? 'not-stored' : comparison
  }
}

function declaredIn(file: Values): Partial<Values> {
  const sections = localSectionNames.filter((section) => !sameValue(file[section], defaultsOf(section)))
  return Object.fromEntries(sections.map((section) => [section, file[section]]))
}
