/** Fills in the arguments, variables and headers of a `server.json`, from the user's inputs and the file's defaults. */
import type { Input } from './server-json-schema.ts'
import type { Declared, Settings } from './settings.ts'

export class Values {
  readonly settings: Settings
  /** The inputs that the URL of a package refers to, and their values once they are known. */
  readonly #inUrl = new Map<string, string | undefined>()
  /** Which of its values a repeated argument is being filled in with. */
  #repeat: number | null = null

  constructor(settings: Settings) {
    this.settings = settings
  }

  /** Environment variables or headers. */
  named(list: readonly Input[], flagOf: (name: string) => string): Record<string, string> {
    const entries = list
      .filter(({ name }) => !this.settings.provides(name))
      .map((each) => [each.name, this.#resolve(each, each.name, flagOf(each.name))] as const)
    return Object.fromEntries(entries.flatMap(([name, value]) => (value === undefined ? [] : [[name, value]])))
  }

  /** `isFlag` tells which options take no value. A file does not say so, except by calling one a boolean. */
  arguments(list: readonly Input[], isFlag: (option: Input) => boolean = () => false): string[] {
    return list.flatMap((each) => {
      const key = each.type === 'named' ? each.name.replace(/^-+/, '') : (each.valueHint ?? each.name)
      const wordsOf = (): string[] => this.#wordsOf(each, key, isFlag(each))
      if (!each.isRepeated) return wordsOf()
      const words = Array.from({ length: this.#repeatsOf(each, key) }, (_, at) => {
        this.#repeat = at
        return wordsOf()
      })
      this.#repeat = null
      return words.flat()
    })
  }

  #wordsOf(each: Input, key: string, isFlag: boolean): string[] {
    if (each.type !== 'named') return [this.#resolve(each, key) ?? []].flat()
    const isBoolean = each.format === 'boolean'
    const written = each.value ?? each.default
    const isSwitch = isFlag ? /^(?:true|false)$/i.test(written ?? 'true') : isBoolean && each.value === undefined
    const isOn = each.isRequired ?? !isBoolean
    const value = this.#resolve(isSwitch ? { ...(isOn && { default: 'true' }), ...each, format: 'boolean' } : each, key)
    if (value === undefined || (isSwitch && this.settings.booleanOf(key, value || 'false') === 'false')) return []
    const name = this.settings.literal(each.name)
    return isSwitch || value === '' ? [name] : [name, value]
  }

  /** An input that is given once applies to every repeat. */
  #repeatsOf({ variables }: Input, key: string): number {
    const several = [key, ...Object.keys(variables)].filter((name) => this.settings.given(name).length > 1)
    const [count = 1, other] = new Set(several.map((name) => this.settings.given(name).length))
    if (other === undefined) return count
    throw this.settings.invalid(`${several.join(' and ')} belong to one argument, so give them equally often`)
  }

  #take({ format, ...facts }: Declared & Pick<Partial<Input>, 'format'>): string | undefined {
    const values = this.settings.take({ ...facts, isBoolean: format === 'boolean', isList: this.#repeat !== null })
    return values[this.#repeat ?? 0] ?? values[0]
  }

  /** Braces that name no declared variable stay as they are. The variables of a secret are secrets too. */
  fill(template: string, declared: Input['variables'], isSecret?: boolean): string {
    return this.settings.fill(template, variable, (name) => {
      if (!Object.hasOwn(declared, name)) return undefined
      return this.#valueOf({ ...declared[name], isRequired: true, ...(isSecret && { isSecret }) }, name) ?? ''
    })
  }

  /** Makes the inputs that a package's URL refers to required, because the node must know the port. */
  require(url: string): void {
    for (const [, name = ''] of url.matchAll(variable)) this.#inUrl.set(name, undefined)
  }

  fillFromResolved(url: string): string {
    return this.settings.fill(url, variable, (name) => {
      if (this.settings.provides(name))
        throw this.settings.invalid(`its URL needs ${name} too, so give it with --input ${name}=VALUE instead of -e`)
      return this.#inUrl.get(name) ?? this.settings.take({ name, isRequired: true })[0] ?? ''
    })
  }

  /** Like `#valueOf`, for an argument or a variable. */
  #resolve(each: Input, key: string, flag?: string): string | undefined {
    const names = [key, each.name, each.valueHint ?? ''].filter((name) => this.#inUrl.has(name))
    if (names.length === 0) return this.#valueOf(each, key, flag)
    const value = this.#valueOf({ ...each, isRequired: true }, key)
    for (const name of names) this.#inUrl.set(name, value ?? '')
    return value
  }

  /**
   * The value of one input: the user's if given, or else the file's template with its variables filled in. Undefined
   * leaves the input out. It also records each setting, so that missing ones are reported.
   */
  #valueOf(each: Partial<Input>, name: string, flag?: string): string | undefined {
    const { description, isRequired, isSecret, format, variables: declared = {} } = each
    const template = each.value ?? each.default
    // A server whose default is a digit may not understand `true`.
    const choices = each.choices ?? (format === 'boolean' && /^[01]$/.test(template ?? '') ? ['0', '1'] : [])
    const setting = { name, flag, description, isRequired, isSecret, format, choices }
    const own = (key: string): string | undefined =>
      this.settings.given(key).length > 0 ? '' : (declared[key]?.value ?? declared[key]?.default)
    if (template === undefined || this.settings.given(name).length > 0) {
      for (const key of Object.keys(declared)) this.settings.take({ name: key })
      return this.#take(setting)
    }
    const ownText = template.replaceAll(variable, (whole, key: string) =>
      Object.hasOwn(declared, key) ? (own(key) ?? '') : whole,
    )
    // The user gives what the file wanted to take from a variable of the node.
    if (ownText.includes('${')) return this.#take({ ...setting, isRequired: true })
    if (!Object.hasOwn(declared, name)) this.#take({ ...setting, defaults: [template] })
    // An optional value is left out unless all of its variables are known or required.
    const unknown = Object.entries(declared).filter(
      ([key, facts]) => own(key) === undefined && facts.isRequired !== true,
    )
    if (unknown.length === 0 || isRequired === true) return this.fill(template, declared, isSecret)
    for (const [key, facts] of Object.entries(declared)) this.#take({ ...facts, name: key, isRequired: false })
    return undefined
  }
}

const variable = /\{([\w-]+)\}/g
