/** Reads an XML document. Every element has the same shape, so an expression works for none, one or many items. */
import { parseXml, XmlElement, XmlError, XmlText } from '@rgrove/parse-xml'
import { costPerCharacter, ValueError, type CostBudget } from '../budget.ts'
import { checkKey } from '../value.ts'
import { withoutCodeFence } from './code-fence.ts'
import { define } from './definition.ts'

type Element = {
  readonly name: string
  readonly attributes: ReadonlyMap<string, string>
  /** Null if it holds only other elements. */
  readonly text: string | null
  readonly children: readonly Element[]
  /** By name, the trimmed text of the first child that has text. */
  readonly fields: ReadonlyMap<string, string>
}

const depthMax = 50
const costPerXmlElement = 16
const tooDeep = (): ValueError => new ValueError(`the XML is nested deeper than the limit of ${depthMax} levels`)

function rootOf(text: string): XmlElement {
  try {
    // The parser skips a DTD, so the entities that one declares are errors.
    return parseXml(withoutCodeFence(text).trimStart()).root as XmlElement
  } catch (error) {
    if (error instanceof RangeError) throw tooDeep()
    if (!(error instanceof XmlError)) throw error
    // The rest of the message quotes the document.
    const [problem = ''] = error.message.split(/:| \(line| for element|\n/)
    throw new ValueError(`invalid XML in line ${error.line}, column ${error.column}: ${problem.toLowerCase()}`)
  }
}

function elementOf(budget: CostBudget, node: XmlElement, depth: number): Element {
  if (depth > depthMax) throw tooDeep()
  budget.charge(costPerXmlElement + depth)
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
  return { name: node.name, attributes, text, children, fields }
}

/** The parser's work follows the markup, so a feed of long articles is cheap for its size. */
function costOf(text: string): number {
  let marks = 0
  for (const mark of '<&=') for (let at = text.indexOf(mark); at !== -1; at = text.indexOf(mark, at + 1)) marks++
  return 50 + text.length / 4 + 4 * marks
}

export const xmlFunctions = define(8, 'fromXml(string): dyn', costOf, (budget, text: string) =>
  elementOf(budget, rootOf(text), 1),
)
