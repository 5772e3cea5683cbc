/** Decodes the body that a call will send to an HTTP API, in each way in which the API could read it. */
import { ArgumentError, type Arguments } from '../../../../mcp/upstream/api/tool.ts'
import { fieldsOf, isMap, joinPairs } from '../../../../mcp/upstream/api/values.ts'
import { stringifyExact } from '../../../../std/json/exact-json.ts'
import { contentTypeIn, type ApiFacts, type BodyEncoding, type BodyForm, type Styles } from './api-facts.ts'
import { unknown, unreadDocument, type Decoding } from './decoding.ts'
import type { FieldUse } from './field-use.ts'
import { SchemaShape } from './schema-shape.ts'
import { sentFields } from './sent-fields.ts'
import { TextBody } from './text-body.ts'

export type SentBody = Pick<RequestBody, 'form' | 'given'> & {
  /** Null if it is unknown. */
  readonly text: string | null
  /** For a condition that reads the body in the argument `readAs`. */
  readonly decodings: (use: FieldUse, readAs: BodyForm) => Iterable<Decoding>
}

const formType = 'application/x-www-form-urlencoded'
const asJson: BodyEncoding = { kind: 'json', mediaType: 'application/json', styles: {} }
const asForm: BodyEncoding = { kind: 'form', mediaType: formType, styles: {} }
const asText: BodyEncoding = { kind: 'text', mediaType: 'text/plain', styles: {} }

export class RequestBody {
  readonly form: BodyForm
  readonly given: unknown
  /** In lower case. Null if neither the entry nor the caller names one. */
  readonly #contentType: string | null
  readonly #api: ApiFacts
  readonly #inputSchema: unknown
  readonly #texts = new Map<BodyEncoding, TextBody>()
  #text: string | undefined

  constructor(form: BodyForm, given: Arguments, api: ApiFacts, inputSchema?: unknown) {
    this.form = form
    this.given = given[form]
    this.#contentType = api.contentType ?? contentTypeIn(given['headers'])
    this.#api = api
    this.#inputSchema = inputSchema
  }

  /** Null without a body. The API's link refuses a call that has several. */
  static of(given: Arguments, api: ApiFacts, inputSchema: unknown): RequestBody | null {
    const form = api.forms.find((each) => (given[each] ?? null) !== null)
    return form === undefined ? null : new RequestBody(form, given, api, inputSchema)
  }

  /** What a tool without a document sends. */
  get text(): string {
    const { form, given } = this
    this.#text ??= form === 'form' ? encodeForm(given) : form === 'text' ? textOf(given) : stringifyExact(given)
    return this.#text
  }

  /** The decodings other than the JSON in `body` itself. Those of a table are made one by one. */
  *decodings(use: FieldUse): Generator<Decoding> {
    const { forms, operations } = this.#api
    if (this.form !== 'body') return yield* this.#decode(this.form === 'form' ? asForm : asText, use)
    if (operations === null) return yield unknown(unreadDocument)
    const encodings = [...(forms.includes('form') ? [asJson] : []), ...operations.flatMap(({ body }) => body ?? [])]
    for (const encoding of encodings) yield* this.#decode(encoding, use)
  }

  #decode(encoding: BodyEncoding, use: FieldUse): Iterable<Decoding> {
    const { kind, styles } = encoding
    const { given } = this
    if (kind === 'text') {
      // A condition that takes a document's `body` whole reads that text.
      const isReadAsText = this.form === 'body' && !use.readsOnlyFields
      return isReadAsText ? [] : this.#sent(encoding, () => textOf(given)).decodings(use)
    }
    // The usual content type has no other reading, and the text of a large body would take time to write.
    const isUsual = this.#contentType === null && this.#api.contentType !== undefined
    if (kind === 'json') {
      if (isUsual) return []
      if (this.#contentType?.includes('multipart/')) return [unknown('its content type is multipart')]
      const sent = this.#sent(encoding, () => this.text)
      return [...sent.formWithinJson(use), ...sent.inOtherCharsets(use)]
    }
    // The API's link refuses any other value.
    if (!isMap(given)) return []
    const layout =
      this.form === 'body' ? { styles, shape: new SchemaShape(this.#inputSchema).member('body') } : undefined
    const recoded = isUsual ? [] : this.#sent(encoding, () => encodeForm(given, styles)).inOtherCharsets(use)
    return [...sentFields(given, use, layout), ...recoded]
  }

  #sent(encoding: BodyEncoding, text: () => string): TextBody {
    const type = this.#contentType ?? encoding.mediaType.toLowerCase()
    const isTypeKnown = this.#api.contentType !== undefined
    const sent =
      this.#texts.get(encoding) ??
      new TextBody(text(), encoding.kind === 'form' ? `${formType}; ${type}` : type, { isTypeKnown })
    this.#texts.set(encoding, sent)
    return sent
  }
}

const textOf = (value: unknown): string => (typeof value === 'string' ? value : '')

/** Empty if the API's link will refuse the fields. */
function encodeForm(fields: unknown, styles?: Styles): string {
  try {
    return isMap(fields) ? joinPairs(fieldsOf(fields, styles)) : ''
  } catch (error) {
    if (error instanceof ArgumentError) return ''
    throw error
  }
}
