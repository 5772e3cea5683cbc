/** Hides the server's secrets in a response, and says whether that may have damaged data. */
import { redacted, type MaskedSetting } from '../../../model/secrets.ts'
import { asJsonText, editJson, jsonStrings, type JsonEdit } from '../../../std/json/json-text.ts'
import { KnownSecrets } from '../../../std/log/known-secrets.ts'
import { maskJson } from '../connection/mask-message.ts'
import { ArgumentError } from './tool.ts'

/**
 * `guesses` are those of the `secrets` that only look like secrets, without being declared as such. `settings` says
 * which setting each secret comes from.
 */
export type Masking = {
  readonly secrets: KnownSecrets
  readonly guesses: KnownSecrets
  readonly settings: readonly Pick<MaskedSetting, 'key' | 'values'>[]
}

export type BodyValue = {
  /** JSON text. */
  readonly json: string
  readonly isMasked: boolean
  readonly hidesGuess?: boolean
  /** The keys of the settings whose values were masked. */
  readonly maskedFrom?: readonly string[]
  readonly isBase64?: true
}

/** Masks within strings and numbers, and keeps every other byte. If that leaves a secret, the whole value becomes text. */
export function maskedJson(json: string, masking: Masking): BodyValue {
  const { secrets } = masking
  if (!holds(json, secrets)) return { json, isMasked: false }
  let masked: string = maskJson(asJsonText(json), secrets, Infinity) ?? json
  if (holds(masked, secrets)) masked = maskNumbers(masked, secrets)
  if (holds(masked, secrets)) masked = JSON.stringify(secrets.mask(masked))
  return { json: masked, ...maskingIn(json, masking) }
}

export function maskedText(text: string, masking: Masking): BodyValue {
  const { secrets } = masking
  const masked = secrets.mayBeIn(text) ? secrets.mask(text) : text
  return { json: JSON.stringify(masked), ...(masked === text ? { isMasked: false } : maskingIn(text, masking)) }
}

/** For a text that holds a secret. */
function maskingIn(text: string, { guesses, settings }: Masking): Omit<BodyValue, 'json'> {
  const found = settings.filter(({ values }) => settings.length === 1 || holds(text, new KnownSecrets(values)))
  return { isMasked: true, hidesGuess: holds(text, guesses), maskedFrom: found.map(({ key }) => key) }
}

/** For a binary body. Once masked, it may be used only in an error, because the damage to a file would go unseen. */
export function maskedBytes(bytes: Buffer, { secrets, guesses }: Masking): BodyValue {
  const text = bytes.toString('latin1')
  const masked = secrets.mask(text)
  const isMasked = masked !== text
  const json = `"${(isMasked ? Buffer.from(masked, 'latin1') : bytes).toString('base64')}"`
  return { json, isMasked, hidesGuess: isMasked && holds(text, guesses), isBase64: true }
}

/** The end of a sentence that begins with "its body". */
export function unmaskableReason({ hidesGuess }: Pick<BodyValue, 'hidesGuess'>): string {
  return hidesGuess
    ? "holds a value of the server's url or headers, and masking would damage its bytes; if that value is no secret, list it in api.public"
    : "holds one of the server's secrets, and masking would damage its bytes; read it with a credential that it does not contain"
}

/** A client that saves a record which it has read would store the placeholder in place of a guessed value. */
export function refusePlaceholder(argumentsText: string, guesses: KnownSecrets | undefined): void {
  if (guesses?.isEmpty === false && argumentsText.includes(redacted))
    throw new ArgumentError(
      `it contains ${redacted}, which results show in place of a value from the server's url or headers; leave that field out, or ask an admin to list the value in api.public`,
    )
}

export function holds(text: string, secrets: KnownSecrets): boolean {
  return secrets.mayBeIn(text) && secrets.find(text).length > 0
}

/** A number that holds a secret becomes the placeholder, as a string. */
function maskNumbers(json: string, secrets: KnownSecrets): string {
  const edits: JsonEdit[] = []
  let from = 0
  for (const string of [...jsonStrings(json), { start: json.length, end: json.length }]) {
    for (const { 0: number, index } of json.slice(from, string.start).matchAll(/-?\d[\d.eE+-]{6,}/g))
      if (secrets.find(number).length > 0)
        edits.push({ start: from + index, end: from + index + number.length, text: `"${redacted}"` })
    from = string.end
  }
  return editJson(json, edits)
}
