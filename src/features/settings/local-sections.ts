/**
 * Decides which `alerts`, `llm` and `audit.arguments` settings apply on this node: those of its configuration file, or those that the
 * cluster stores.
 *
 * These sections are not replicated from one node's file to the others. If a node's file has the section, that
 * applies as a whole, and on that node alone. Otherwise the stored section applies, and without one the defaults do.
 * For example, n1's file names a model on localhost, and the cluster stores a hosted one. Then n1 uses its local model,
 * and n2 and n3 use the hosted one.
 *
 * A parsed file has all defaults filled in. So a file "has" a section if that differs from the defaults.
 *
 * An operator who changes the stored section needs to know that n1 will ignore it. So each node gossips a `LocalUse`
 * for each section. That holds no values, because they may be secrets. node-files.ts asks a node for those.
 */
import type { Config } from '../../config/schema.ts'
import { alertsSection } from '../../config/sections/alerts.ts'
import { auditSection } from '../../config/sections/audit.ts'
import { llmSection } from '../../config/sections/query.ts'
import type { SectionValues } from '../../config/stored-sections.ts'
import type { AddressGuard } from '../../std/os/address-guard.ts'
import { sameValue } from '../../std/same-value.ts'
import type { StoredSettings } from './stored-settings.ts'

export const localSectionNames = ['alerts', 'llm', 'audit.arguments'] as const
export type LocalSection = (typeof localSectionNames)[number]
type Values = Pick<SectionValues, LocalSection>
type File = Pick<Config, 'alerts' | 'llm' | 'audit'>

const valuesIn = ({ alerts, llm, audit }: File): Values => ({ alerts, llm, 'audit.arguments': audit.arguments })

/** What a node gossips about one section. */
export type LocalUse = {
  /**
   * How the section in the node's file compares with the stored one:
   *
   * - `none`: the file does not have the section.
   * - `not-stored`: only the file has it.
   * - `same`, `different`: both have it, and the file's applies.
   */
  readonly file: 'none' | 'not-stored' | 'same' | 'different'
  /** Whether the section in force is usable: alerts are enabled and have a webhook, there is a model, or arguments are recorded. */
  readonly works: boolean
}

export const localUseKey = 'settings.local'

let defaults: Values | undefined
export const defaultsOf = (section: LocalSection): unknown =>
  (defaults ??= valuesIn({
    alerts: alertsSection.parse({}),
    llm: llmSection.parse({}),
    audit: auditSection.parse({}),
  }))[section]

export class LocalSections {
  readonly #stored: StoredSettings
  /** The program that embeds the node has supplied a model as a function, so `llm` needs no URL. */
  readonly #hasModelFunction: boolean
  readonly #listeners: { readonly section: LocalSection; readonly listener: () => void }[] = []
  #file: Values
  #declared: Partial<Values>

  constructor(file: File, stored: StoredSettings, hasModelFunction: boolean) {
    this.#stored = stored
    this.#hasModelFunction = hasModelFunction
    this.#file = valuesIn(file)
    this.#declared = declaredIn(this.#file)
  }

  /** The sections that this node's file has. */
  get declared(): Partial<Values> {
    return this.#declared
  }

  /**
   * What is in force on this node. `guard` is set if that is the stored section. It was written through the API, and
   * not by whoever runs this host, so the caller must check its addresses with the guard.
   */
  get<Section extends LocalSection>(section: Section): { value: Values[Section]; guard?: AddressGuard } {
    const stored = section in this.#declared ? undefined : (this.#stored.get(section) as Values[Section] | undefined)
    return stored === undefined ? { value: this.#file[section] } : { value: stored, guard: this.#stored.guard }
  }

  /** What this node gossips under `localUseKey`. */
  get uses(): Record<LocalSection, LocalUse> {
    const { enabled, webhook } = this.get('alerts').value
    return {
      alerts: { file: this.#fileOf('alerts'), works: enabled && webhook.url !== null },
      llm: { file: this.#fileOf('llm'), works: this.#hasModelFunction || this.get('llm').value.baseUrl !== null },
      'audit.arguments': { file: this.#fileOf('audit.arguments'), works: this.get('audit.arguments').value },
    }
  }

  reload(reloaded: File): void {
    const file = valuesIn(reloaded)
    const changed = localSectionNames.filter((section) => !sameValue(file[section], this.#file[section]))
    this.#file = file
    this.#declared = declaredIn(file)
    for (const { section, listener } of this.#listeners) if (changed.includes(section)) listener()
  }

  /** Calls the listener when the section changes in the file or in the cluster, even if the other one is in force. */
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
