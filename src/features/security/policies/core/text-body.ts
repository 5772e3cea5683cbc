/**
 * Decodes the text of a body: as JSON or XML, or else as its content type says. If the text cannot be decoded, it is
 * searched for the names of the fields that a condition reads. Without those names, it cannot have the fields.
 */
import { isXmlDocument } from '../../../../expressions/functions/xml.ts'
import { isMap } from '../../../../mcp/upstream/api/values.ts'
import { parseExact, stringifyExact } from '../../../../std/json/exact-json.ts'
import { exactNumberLimit, JsonLimitError, measureJson } from '../../../../std/json/json-budget.ts'
import { isJson } from '../../../../std/json/json-syntax.ts'
import { foldCase, textAmbiguity } from './ambiguity.ts'
import { inDeclaredCharsets } from './charsets.ts'
import { unknown, type Decoding } from './decoding.ts'
import { lettersOf, type FieldUse } from './field-use.ts'
import { decodeForm } from './form-fields.ts'
import { hasOnlyHtmlTags, withoutXmlNames } from './markup.ts'
import { NamedFields } from './named-fields.ts'
import { isPlainText, PlainText } from './plain-text.ts'
import { decodeRecords, isCsv, recordsIn, type Records } from './records.ts'

/** All policies of a call share its parsing. */
export class TextBody {
  readonly #text: string
  /** The content type, in lower case. Empty if there is none. */
  readonly #type: string
  readonly #isForm: boolean
  /** The entry may set the type of a form. */
  readonly #mayBeForm: boolean
  readonly #isTypeKnown: boolean
  #json: Decoding[] | null | undefined
  #records: Records | null | undefined
  #mayBeXml: boolean | undefined
  #isXml: boolean | undefined
  #letters: string | undefined
  #named: NamedFields | undefined
  #plain: PlainText | undefined
  #recoded: TextBody[] | null | undefined

  constructor(text: string, type: string, { isTypeKnown = true } = {}) {
    this.#text = text
    this.#type = type
    this.#isForm = type.includes('x-www-form-urlencoded')
    this.#mayBeForm = this.#isForm || !isTypeKnown
    this.#isTypeKnown = isTypeKnown
  }

  /** Empty if it counts as no body. */
  *decodings(use: FieldUse): Generator<Decoding> {
    yield* this.#asUtf8(use)
    yield* this.inOtherCharsets(use)
  }

  inOtherCharsets(use: FieldUse): Decoding[] {
    if (this.#recoded === undefined) {
      const texts = inDeclaredCharsets(this.#text, this.#type, this.#isForm)?.filter((text) => text !== this.#text)
      this.#recoded = texts?.map((text) => new TextBody(text, this.#type, { isTypeKnown: this.#isTypeKnown })) ?? null
    }
    if (this.#recoded === null) return [unknown('its charset is unknown')]
    return this.#recoded.flatMap((body) => [...body.#asUtf8(use)]).filter((each) => hasFields(each, use))
  }

  /** A string within JSON can hold `&amount=5&`, which is a field to a server that expects a form. */
  formWithinJson(use: FieldUse): Decoding[] {
    if (!this.#mayBeForm) return []
    const decodings = decodeForm(this.#text, use)
    if (this.#isForm) return decodings.filter((each) => hasFields(each, use))
    // The body is probably sent as JSON, so a piece of it such as `{"amount":5}` does not count as a name.
    const isField = (name: string): boolean =>
      !name.includes('"') && (use.readsOnlyFields ? use.isNameOfField(name) : use.mayRead(name))
    return decodings.filter((each) => each.kind === 'fields' && Object.keys(each.value).some(isField))
  }

  #asUtf8(use: FieldUse): Iterable<Decoding> {
    // Many servers parse JSON whatever the content type says.
    if (this.#json === undefined) this.#json = jsonIn(this.#text)
    if (this.#json?.every((each) => !use.readsOnlyFields || isCollection(each)))
      return [...distinctLines(this.#json, use), ...this.formWithinJson(use)]
    // An entry that this node lacks may replace the content type.
    if (this.#isTypeKnown && isPlainText(this.#type) && !startsAsJsonObject.test(this.#text))
      return [...this.#asUndeclaredXml(use), ...this.#asPlain(use)]
    // Some servers read the JSON at the start of a body, and ignore the rest.
    const startsAsJson = /^\s*(?:\{|\[\s*["{[\d])/.test(this.#text)
    if (startsAsJson) return this.#undecoded(use, 'it is not valid JSON')
    if (this.#isForm) return [...decodeForm(this.#text, use), ...this.#asUndeclaredXml(use)]
    // CSV has no escapes, so a table without the letters of a name need not be parsed.
    if (use.readsOnlyFields && (!isCsv(this.#type) || use.mayOccurIn((this.#letters ??= lettersOf(this.#text))))) {
      if (this.#records === undefined) this.#records = recordsIn(this.#text, this.#type)
      if (this.#records !== null) return decodeRecords(this.#records, use)
    }
    return this.#undecoded(use, 'its content type names no format in which it can be parsed')
  }

  /** Many servers parse XML whatever the content type says. Empty unless the text is XML with one of the fields. */
  #asUndeclaredXml(use: FieldUse): Decoding[] {
    if (!(this.#mayBeXml ??= /^\s*</.test(this.#text) && !hasOnlyHtmlTags(this.#text))) return []
    if (this.#records === undefined) this.#records = recordsIn(this.#text, 'text/xml')
    if (this.#records !== null && use.readsOnlyFields)
      return [...decodeRecords(this.#records, use, true)].filter(({ kind }) => kind !== 'unrelated')
    if (!(this.#isXml ??= this.#records !== null || isXmlDocument(this.#text))) return []
    const why = (this.#named ??= new NamedFields(this.#text, this.#type)).whyMayHave(use)
    return why === null ? [] : [unknown(`it is XML, and ${why}`)]
  }

  /** Call it after `#asUndeclaredXml`, which has checked the tags of a document. */
  #asPlain(use: FieldUse): Decoding[] {
    this.#plain ??= new PlainText(this.#records ? withoutXmlNames(this.#text) : this.#text)
    const why = this.#plain.whyMayHave(use)
    return why === null ? [] : [unknown(`it is plain text, and ${why}`)]
  }

  #undecoded(use: FieldUse, problem: string): Decoding[] {
    const isPlain = isPlainText(this.#type)
    if (!isPlain && !use.readsOnlyFields) return [unknown('it is neither JSON nor a form')]
    this.#named ??= new NamedFields(this.#text, this.#type)
    const why = this.#named.whyMayHave(use)
    if (why === null) return isPlain ? [] : [{ kind: 'unrelated' }]
    return [this.#json?.find(({ kind }) => kind === 'unknown') ?? unknown(`${problem}, and ${why}`)]
  }
}

/** Also a list with an object in it, but not a prefix such as `[2027-01-02]`. */
const startsAsJsonObject = /^\s*(?:\[[^\]{]*)?\{/

const isCollection = (each: Decoding): boolean =>
  each.kind === 'json' && (isMap(each.value) || Array.isArray(each.value))

function hasFields(decoding: Decoding, use: FieldUse): boolean {
  if (decoding.kind !== 'fields') return decoding.kind !== 'unrelated'
  return Object.keys(decoding.value).some((name) => use.mayRead(name))
}

/** Lines that agree in the condition's fields get the same verdict. */
function distinctLines(lines: readonly Decoding[], use: FieldUse): readonly Decoding[] {
  if (lines.length === 1 || use.needsAllFields) return lines
  const names = new Set(use.paths.map(([name = '']) => foldCase(name)))
  const fieldsIn = (line: Decoding): unknown[] =>
    Object.entries(line.kind === 'json' && isMap(line.value) ? line.value : {}).filter(([name]) =>
      names.has(foldCase(name)),
    )
  return [...new Map(lines.map((line) => [stringifyExact(fieldsIn(line)), line])).values()]
}

/** One value, or one map on each line. */
function jsonIn(text: string): Decoding[] | null {
  if (isJson(text)) return [decodeJson(text)]
  if (!text.startsWith('{')) return null
  const filled = text.split('\n').filter((line) => line.trim() !== '')
  if (!filled.every((line) => line.startsWith('{') && isJson(line))) return null
  const [whole] = jsonIn(`[${filled.join(',')}]`) ?? []
  if (whole?.kind !== 'json') return whole ? [whole] : null
  return (whole.value as unknown[]).map((value) => ({ kind: 'json', value }))
}

function decodeJson(text: string): Decoding {
  try {
    measureJson(text)
    const ambiguity = textAmbiguity(text)
    return ambiguity === null ? { kind: 'json', value: parseExact(text, exactNumberLimit()) } : unknown(ambiguity)
  } catch (error) {
    if (error instanceof JsonLimitError) return unknown(`it ${error.message}`)
    throw error
  }
}
