/** Reads an XML document. Every element has the same shape, so an expression works for none, one or many items. */
import { parseXml, XmlElement, XmlError, XmlText } from '@rgrove/parse-xml'
import { costMax, costPerCharacter, ValueError, type CostBudget } from '../budget.ts'
import { checkKey } from '../value.ts'
import { withoutCodeFence } from './code-fence.ts'
import { define } from './definition.ts'

export type Element = {
  readonly name: string
  readonly attributes: Texts
  /** Null if it holds only other elements. */
  readonly text: string | null
  readonly children: readonly Element[]
  /** By name, the trimmed text of the first child that has text. */
  readonly fields: Texts
}

type Texts = ReadonlyMap<string, string> | typeof none

/** Most elements have no attributes or no fields, and sharing this spares their conversion to JSON. */
const none = Object.freeze({})
const orNone = (texts: ReadonlyMap<string, string>): Texts => (texts.size === 0 ? none : texts)

const depthMax = 50
const costPerTag = 8
/** An attribute or an entity. */
const costPerMark = 2
const tooDeep = (): ValueError => new ValueError(`the XML is nested deeper than the limit of ${depthMax} levels`)

function rootOf(text: string): XmlElement {
  try {
    // The parser skips a DTD, so the entities that one declares are errors.
    return parseXml(withoutCodeFence(text).trimStart()).root as XmlElement
  } catch (error) {
    if (error instanceof RangeError) throw tooDeep()
    if (!(error instanceof XmlError)) throw error
    if (isBase64OfXml(text))
      throw new ValueError(
        'the XML is in base64, as an API returns a body whose bytes do not fit its encoding; to read it in another one, use decodeText(base64.decode(body), "windows-1252")',
      )
    // The rest of the message quotes the document.
    const [problem = ''] = error.message.split(/:| \(line| for element|\n/)
    throw new ValueError(`invalid XML in line ${error.line}, column ${error.column}: ${problem.toLowerCase()}`)
  }
}

/** Also true of a document that `readXml` refuses only for its depth, its names or its DTD. */
export function isXmlDocument(text: string): boolean {
  if (!/^\s*</.test(text)) return false
  try {
    parseXml(text.trimStart(), { ignoreUndefinedEntities: text.includes('<!DOCTYPE') })
    return true
  } catch (error) {
    if (error instanceof XmlError || error instanceof RangeError) return error instanceof RangeError
    throw error
  }
}

function isBase64OfXml(text: string): boolean {
  const start = text.slice(0, 200)
  return /^[A-Za-z\d+/]+=*$/.test(start) && /^\s*</.test(Buffer.from(start, 'base64').toString())
}

function elementOf(budget: CostBudget, node: XmlElement, depth: number): Element {
  if (depth > depthMax) throw tooDeep()
  budget.charge(depth)
  const attributes = new Map(Object.entries(node.attributes))
  for (const name of [node.name, ...attributes.keys()]) checkKey(name, budget)
  const children = node.children.flatMap((child) =>
    child instanceof XmlElement ? elementOf(budget, child, depth + 1) : [],
  )
  const hasText =
    children.length === 0 || node.children.some((child) => child instanceof XmlText && /\S/.test(child.text))
  const text = hasText ? node.text : null
  budget.charge((text?.length ?? 0) * costPerCharacter)
  const fields = new Map<string, string>()
  for (const child of children)
    if (child.text !== null && !fields.has(child.name)) fields.set(child.name, child.text.trim())
  return { name: node.name, attributes: orNone(attributes), text, children, fields: orNone(fields) }
}

/** The parser's work follows the markup, so a feed of long articles is cheap for its size. */
function costOf(text: string): number {
  let cost = 50 + text.length / 8
  const marks = /<!\[CDATA\[|<!--|<\?|<!|<(?!\/)|[&=]/g
  let hasDtd = false
  for (let mark = marks.exec(text); mark !== null && cost <= costMax; mark = marks.exec(text)) {
    cost += mark[0].startsWith('<') ? costPerTag : costPerMark
    // A quoted text in a DTD could pass for the start of a section, and so hide the markup that follows.
    hasDtd ||= mark[0] === '<!'
    const sectionEnd = hasDtd ? undefined : sectionEnds.get(mark[0])
    if (sectionEnd === undefined) continue
    const end = text.indexOf(sectionEnd, marks.lastIndex)
    marks.lastIndex = end === -1 ? text.length : end
  }
  return cost
}

/** The parser skips to the end of these sections. */
const sectionEnds = new Map([
  ['<![CDATA[', ']]>'],
  ['<!--', '-->'],
  ['<?', '?>'],
])

/** Throws ValueError. */
export function readXml(budget: CostBudget, text: string): Element {
  budget.charge(costOf(text))
  return elementOf(budget, rootOf(text), 1)
}

export const xmlFunctions = define(8, 'fromXml(string): dyn', costOf, (budget, text: string) =>
  elementOf(budget, rootOf(text), 1),
)
