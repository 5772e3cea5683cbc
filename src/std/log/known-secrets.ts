import { redacted, secretLengthMin } from '../../model/secrets.ts'
import { controls, withoutJsonEscapes } from '../json/json-escapes.ts'
import { TextSearch, type Span } from '../text/text-search.ts'

/**
 * Finds known secret values in text, however a program has encoded them.
 *
 * Encodings of the whole value (base64, hex) are searched for as further values, called its forms. Escapes of single
 * characters are undone one kind at a time (see `escapings`), in the text and in the values alike, which also covers
 * nested and partial escaping. A view is the text after some of those are undone.
 *
 * Users may choose both the values and the text, so the work is bounded by the sum of their sizes and not by the
 * product. At a bound, more of the text counts as secret, unless the search is `exact`. The exception is
 * `decodedCharactersMax`, beyond which less is found.
 */
export class KnownSecrets {
  readonly isEmpty: boolean
  readonly #values: readonly string[]
  readonly #onLimit: (() => void) | undefined
  #searches: Searches | undefined
  #exact: KnownSecrets | undefined
  #starts: RegExp | undefined

  /** Short values are ignored: hiding `1` would hide everything. */
  constructor(values: readonly string[], onLimit?: () => void) {
    this.#onLimit = onLimit
    this.#values = [...new Set(values.filter((value) => value.length >= secretLengthMin))]
    this.isEmpty = this.#values.length === 0
  }

  get values(): readonly string[] {
    return this.#values
  }

  /**
   * The same search for data that must stay intact. It throws SearchLimitError where a bound would mask the rest.
   */
  get exact(): KnownSecrets {
    return (this.#exact ??= new KnownSecrets(this.#values, () => {
      throw new SearchLimitError()
    }))
  }

  with(values: readonly string[]): KnownSecrets {
    return new KnownSecrets([...this.#values, ...values])
  }

  mask(text: string, search = thorough): string {
    const spans = this.find(text, search)
    return spans.length === 0 ? text : redactSpans(text, spans)
  }

  /**
   * A quick test for data that rarely holds a secret. If it is false, no form of a secret is there. It looks only for
   * the start of each form, and steps over what undoing the last escaping would remove instead of building that view.
   */
  mayBeIn(text: string): boolean {
    if (this.isEmpty) return false
    const starts = (this.#starts ??= startsOf(this.#values))
    const views = viewsOf(text, true, escapings.slice(0, -1))
    // Binary data often seems to contain a terminal's colour code. `find` does not remove such codes from a long text,
    // so they count only in a short one.
    const mayHide = (view: string): boolean => text.length <= decodedCharactersMax && hasColour.test(view)
    return views.some((view, depth) => view !== views[depth - 1] && (starts.test(view) || mayHide(view)))
  }

  /** Sorted, without overlaps. */
  find(text: string, { undoesEscapes } = thorough): Span[] {
    if (this.isEmpty || text.length < decodedLengthMin) return []
    if (this.#values.length > valuesMax) {
      this.#onLimit?.()
      return [{ start: 0, end: text.length }]
    }
    const { whole, heads } = (this.#searches ??= searchesFor(this.#values))
    const views = viewsOf(text, undoesEscapes)
    if (heads.isEmpty && views.length === 1) return whole.find(text, this.#onLimit)
    const spans: Span[] = []
    for (const [depth, view] of views.entries()) {
      if (view === views[depth - 1]) continue
      const found = whole.find(view, this.#onLimit)
      const [head] = heads.find(view)
      if (head !== undefined) {
        this.#onLimit?.()
        found.push({ start: head.start, end: view.length })
      }
      if (found.length > 0) for (const span of inSource(merged(found), views, depth)) spans.push(span)
    }
    return spans.length === 0 ? spans : merged(spans)
  }

  /** Where the text ends with the first `lengthMin` or more characters of a secret whose rest may follow, or null. */
  findUnfinished(text: string, lengthMin = 1): number | null {
    if (this.isEmpty || this.#values.length > valuesMax) return null
    const { whole, heads } = (this.#searches ??= searchesFor(this.#values))
    // The text may end inside an escape.
    const open = /(?:%[\da-f]{0,3}|\\+(?:[ux][\da-f]{0,3})?|&#?\w{0,6})$/i.exec(text.slice(-16))?.[0].length ?? 0
    const starts = [...new Set([text.length, text.length - open])].flatMap((end) => {
      const views = viewsOf(text.slice(0, end))
      return views.flatMap((view, depth) => {
        if (view === views[depth - 1]) return []
        const start = Math.min(whole.unfinishedStart(view), heads.unfinishedStart(view))
        return view.length - start < lengthMin ? [] : inSource([{ start, end: view.length }], views, depth)
      })
    })
    return starts.length === 0 ? null : Math.min(...starts.map(({ start }) => start))
  }
}

export class SearchLimitError extends Error {}

const thorough = { undoesEscapes: true }

/**
 * `heads` finds the starts of the values that are too long to search for. The rest of the text then counts as secret.
 */
type Searches = { readonly whole: TextSearch; readonly heads: TextSearch }

function searchesFor(values: readonly string[]): Searches {
  const whole = new Set<string>()
  const heads = new Set<string>()
  let characters = 0
  for (const value of values.toSorted((a, b) => a.length - b.length)) {
    characters += value.length
    if (characters <= wholeCharactersMax || value.length <= headLength) addForms(whole, value)
    else addForms(heads, value.slice(0, headLength).replace(/[\uD800-\uDBFF]$/, ''))
  }
  return { whole: new TextSearch(whole), heads: new TextSearch(heads) }
}

/** Matches everything if the values are too many or too long for one pattern. */
function startsOf(values: readonly string[]): RegExp {
  if (values.length > 16 || values.some(({ length }) => length > 8192)) return /^/
  const forms = new Set<string>()
  for (const value of values) addForms(forms, value)
  const escaped = (unit: string): string => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`
  const starts = Array.from(forms, (form) =>
    form.replaceAll(new RegExp(filler, 'g'), '').slice(0, startLength).split('').map(escaped).join(`${filler}*`),
  )
  return new RegExp([...new Set(starts)].join('|'))
}

const startLength = 16

function addForms(all: Set<string>, value: string): void {
  for (const encoded of new Set(encodings(value))) {
    all.add(encoded)
    if (!mayHaveEscapes.test(encoded)) continue
    // The earlier forms stay: the text may have hidden a value's own `%41` from an earlier step.
    let forms = [encoded]
    for (const escaping of escapings) forms = [...new Set([...forms, ...forms.map((form) => decode(form, escaping))])]
    for (const form of forms) if (form.length >= decodedLengthMin) all.add(form)
  }
}

/** `spans` may overlap or lie outside the text. */
export function redactSpans(text: string, spans: readonly Span[]): string {
  let result = ''
  let at = 0
  for (const { start, end } of merged(spans)) {
    if (end <= 0 || start >= text.length) continue
    result += text.slice(at, Math.max(0, start)) + redacted
    at = end
  }
  return result + text.slice(at)
}

const decodedLengthMin = 6
/** With more values, every text counts as secret. */
const valuesMax = 4096
/**
 * The total length of the values that are searched for whole, shortest first. Of the others, only the first
 * `headLength` characters are searched for.
 */
const wholeCharactersMax = 128 * 1024
const headLength = 48
/** Undoing escapes costs time per escape. In a longer text, only those of JSON are undone. */
export const decodedCharactersMax = 256 * 1024

function encodings(value: string): string[] {
  const json = JSON.stringify(value).slice(1, -1)
  const bytes = Buffer.from(value)
  const hex = bytes.toString('hex')
  // The escapes of UTF-8 bytes decode to one Latin-1 character each.
  const plain = [value, json, encodeURIComponent(bytes.toString()), bytes.toString('latin1'), hex, hex.toUpperCase()]
  return [...plain, ...base64Forms(bytes), ...base64Forms(Buffer.from(json))]
}

/** Inside longer data, a value starts at one of three offsets, and its edges share characters with its neighbours. */
function base64Forms(bytes: Buffer): string[] {
  return (['base64', 'base64url'] as const).flatMap((alphabet) => [
    bytes.toString(alphabet),
    ...[0, 1, 2].map((offset) =>
      Buffer.concat([Buffer.alloc(offset), bytes])
        .toString(alphabet)
        .slice(Math.ceil((offset * 4) / 3), Math.floor(((offset + bytes.length) * 4) / 3)),
    ),
  ])
}

type Escaping = { readonly pattern: RegExp; readonly decode: (escape: string) => string }

const entities: Readonly<Record<string, string>> = { amp: '&', lt: '<', gt: '>', quot: '"', apos: "'" }

/** A text without these has no escapes. */
const mayHaveEscapes = /[%\\&\s+'"\p{Cc}]/u

/** What `JSON.stringify` of a value would not write in this way: other encoders' escapes, and nested JSON. */
const hasOtherJsonEscapes = /\\[u/\\]/

const colour = String.raw`[\0-\x1f\x7f-\x9f]\[[\d;]{0,20}m`
const hasColour = new RegExp(colour)
const filler = String.raw`[\s+'"\\]`

const escapings: readonly Escaping[] = [
  // URLs, also when encoded repeatedly.
  { pattern: /%(?:25){0,3}[\da-f]{2}/gi, decode: (escape) => character(escape.slice(-2), 16) },
  // JSON and string literals, also when nested. `withoutJsonEscapes` must do the same.
  {
    pattern: /\\+(?:u[\da-fA-F]{4}|U[\da-fA-F]{8}|x[\da-fA-F]{2}|[nrtbf])?/g,
    decode(escape) {
      const code = escape.slice(escape.lastIndexOf('\\') + 1)
      return code.length > 1 ? character(code.slice(1), 16) : (controls[code] ?? '')
    },
  },
  // HTML and XML.
  {
    pattern: /&(?:amp;){0,3}(?:amp|lt|gt|quot|apos|#\d{1,7}|#x[\da-fA-F]{1,6});/g,
    decode(escape) {
      const name = escape.slice(1, -1).split(';').at(-1) ?? ''
      return entities[name] ?? (name.startsWith('#x') ? character(name.slice(2), 16) : character(name.slice(1), 10))
    },
  },
  // Line wrapping, colours, the quoting of shells and SQL, and `+` for a space.
  { pattern: new RegExp(`${colour}|${filler}+`, 'g'), decode: () => '' },
]

function character(digits: string, radix: number): string {
  return String.fromCodePoint(Math.min(Number.parseInt(digits, radix), 0x10_ff_ff))
}

function decode(text: string, escaping: Escaping): string {
  return text.replaceAll(escaping.pattern, escaping.decode)
}

/** The text as it is, then after each escaping is undone. */
function viewsOf(text: string, isThorough = true, applied = escapings): string[] {
  const views = [text]
  if (!isThorough || text.length > decodedCharactersMax)
    return hasOtherJsonEscapes.test(text) ? [text, text, withoutJsonEscapes(text)] : views
  if (mayHaveEscapes.test(text)) for (const escaping of applied) views.push(decode(views.at(-1) ?? '', escaping))
  return views
}

/** Maps sorted, disjoint spans of the view at `depth` back to the text. */
function inSource(spans: readonly Span[], views: readonly string[], depth: number): readonly Span[] {
  const escaping = escapings[depth - 1]
  const source = views[depth - 1]
  if (spans.length === 0 || escaping === undefined || source === undefined) return spans
  if (source === views[depth]) return inSource(spans, views, depth - 1)
  const escapes = source.matchAll(escaping.pattern)
  let next = escapes.next().value
  /** How far the source is ahead of the view, up to `next`. */
  let shift = 0
  const origin = (at: number): Span => {
    for (; next !== undefined && next.index - shift <= at; next = escapes.next().value) {
      const { length } = escaping.decode(next[0])
      if (at < next.index - shift + length) return { start: next.index, end: next.index + next[0].length }
      shift += next[0].length - length
    }
    return { start: at + shift, end: at + shift + 1 }
  }
  const mapped = spans.map(({ start, end }) => ({ start: origin(start).start, end: origin(end - 1).end }))
  return inSource(mapped, views, depth - 1)
}

function merged(spans: readonly Span[]): Span[] {
  const result: { start: number; end: number }[] = []
  for (const { start, end } of spans.toSorted((a, b) => a.start - b.start)) {
    const last = result.at(-1)
    if (last !== undefined && start < last.end) last.end = Math.max(last.end, end)
    else result.push({ start, end })
  }
  return result
}
