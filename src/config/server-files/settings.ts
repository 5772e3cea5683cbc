/**
 * The file of a published server, such as a bundle's manifest, declares settings that its user must fill in, for
 * example an API key. This file takes their values from `--input` or from the defaults, and reports all missing ones at
 * once.
 */
import { OperatingError } from '../../model/operating-error.ts'
import { shellWord } from '../../std/text/shell-word.ts'

export type Setting = {
  readonly name: string
  readonly description: string
  readonly isRequired: boolean
  readonly isSecret: boolean
  /** It takes several values. */
  readonly isList: boolean
  /** What the file uses if none is given. */
  readonly default: string | null
  /** It is required, and has neither a value nor a default. */
  readonly isMissing: boolean
}

export type Declared = {
  readonly [Key in 'description' | 'isRequired' | 'isSecret' | 'isList']?: Setting[Key] | undefined
} & {
  readonly name: string
  readonly defaults?: readonly string[] | undefined
  readonly isBoolean?: boolean | undefined
  /** The only values that the user may give. A boolean takes them besides `true` and `false`. */
  readonly choices?: readonly string[] | undefined
  /** How the command line gives it. Default: with `--input`. */
  readonly flag?: string | undefined
}

/** Users paste a message's flags into a shell, and a stranger has chosen the names in them. So the value is quoted. */
export const flagText = (option: string, value: string): string => `${option} ${shellWord(value)}`

/** Thrown once all that is missing is known, so that a caller can ask for it and try again. */
export class MissingSettings extends OperatingError {}

export class Settings {
  readonly all: Setting[] = []
  readonly #kind: string
  readonly #inputs: readonly (readonly [string, string])[]
  readonly #provided: ReadonlySet<string>
  readonly #missing = new Set<string>()

  /** `kind` names the file in errors. `provided` are the variables and headers that the caller sets itself. */
  constructor(kind: string, inputs: Iterable<readonly [string, string]>, provided: readonly string[]) {
    this.#kind = kind
    this.#inputs = [...inputs]
    this.#provided = new Set(provided.map((name) => name.toLowerCase()))
  }

  get hasMissing(): boolean {
    return this.#missing.size > 0
  }

  provides(name: string): boolean {
    return this.#provided.has(name.toLowerCase())
  }

  given(name: string): string[] {
    return this.#inputs.flatMap(([key, value]) => (key === name ? [value] : []))
  }

  /** Records the setting, and returns the user's values or else the file's. */
  take({ name, defaults = [], flag = flagText('--input', `${name}=VALUE`), ...facts }: Declared): string[] {
    const { description = '', isRequired = false, isSecret = false, isList = false } = facts
    const given = this.given(name).map((value) => this.#checked(name, value, facts))
    const isMissing = isRequired && given.length + defaults.length === 0
    if (isMissing) this.#missing.add(flag)
    const known = this.all.findIndex((each) => each.name === name)
    const setting = { name, description, isRequired, isSecret, isList, isMissing, default: defaults.join('\n') || null }
    if (known !== -1 && isMissing) this.all[known] = setting
    else if (known === -1 && name !== '') this.all.push(setting)
    return given.length === 0 ? [...defaults] : isList ? given : given.slice(-1)
  }

  /** Programs read words such as `no` in different ways, so only these two are taken, in any case of letters. */
  booleanOf(name: string, value: string): 'true' | 'false' {
    const word = value.toLowerCase()
    if (word === 'true' || word === 'false') return word
    throw this.invalid(`${name} must be true or false`)
  }

  #checked(name: string, value: string, { isBoolean, choices = [] }: Omit<Declared, 'name'>): string {
    // Only the node knows the value of a reference.
    if (value.includes('${') || choices.includes(value)) return value
    if (isBoolean) return this.booleanOf(name, value)
    if (choices.length === 0) return value
    throw this.invalid(`${name} must be one of ${choices.join(', ')}`)
  }

  /** For a message that quotes an argument. What the user has typed into it may be a secret. */
  withoutInputs(word: string): string {
    const [, option = '', value = ''] = /^(-[^=]*=?)?(.*)$/s.exec(word) ?? []
    return this.#inputs.some(([, typed]) => typed !== '' && value.includes(typed)) ? `${option}VALUE` : word
  }

  /**
   * Replaces each match of `pattern` with the value of the name in its first group. `valueOf` returns undefined to
   * leave a match as it is. Only the user's own inputs may refer to variables of the node.
   */
  fill(template: string, pattern: RegExp, valueOf: (name: string) => string | undefined): string {
    const typed = new Set(this.#inputs.map(([, value]) => value))
    const substitute = (shown: (value: string) => string): string =>
      template.replaceAll(pattern, (whole, name: string) => shown(valueOf(name) ?? whole))
    this.literal(substitute((value) => (typed.has(value) ? '' : value)))
    return substitute((value) => value)
  }

  /** The file comes from a stranger, so its text must not refer to the node's variables or credentials. */
  literal(text: string): string {
    if (!text.includes('${')) return text
    throw this.invalid(`${JSON.stringify(text.slice(0, 200))} refers to a variable of the node; edit it in the file`)
  }

  check(): void {
    const names = this.all.map(({ name }) => name)
    const [unknown] = this.#inputs.find(([name]) => !names.includes(name)) ?? []
    if (unknown !== undefined)
      throw this.invalid(`it has no input ${JSON.stringify(unknown)}; its inputs are ${names.join(', ') || 'none'}`)
    if (this.#missing.size === 0) return
    const lacksSecret = this.all.some(({ isMissing, isSecret }) => isMissing && isSecret)
    const hint = lacksSecret ? "; for a secret, run credential set NAME and give '${credential:NAME}'" : ''
    throw new MissingSettings('bad-request', this.invalid(`it needs ${[...this.#missing].join(' ')}${hint}`).message)
  }

  /** The reason may quote the file, which must not add lines to the message or control a terminal. */
  invalid(reason: string): OperatingError {
    const plain = reason.replaceAll(/[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu, '\uFFFD')
    return new OperatingError('bad-request', `cannot use this ${this.#kind}: ${plain}`)
  }
}

/** What a format makes of a file. */
export type Translation = {
  readonly entry: Record<string, unknown>
  readonly notes: readonly string[]
  readonly warnings?: readonly string[]
}
