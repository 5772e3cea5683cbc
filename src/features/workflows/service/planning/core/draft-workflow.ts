/**
 * Writes the workflow that reaches a goal tool. Each tool that the goal requires, directly or not, becomes one step,
 * which depends only on what its tool requires. An argument comes from the nearest earlier step that has an output of
 * its name and type, and otherwise from the workflow's inputs. Every guess is reported as a warning.
 *
 * Chains can be as long as a workflow, so nothing here recurses over tools.
 */
import { OperatingError } from '../../../../../model/operating-error.ts'
import { sortTopologically, type Edges } from '../../../definition/graph.ts'
import { limits } from '../../../base/limits.ts'
import { fieldsOf, isAssignable, type Field } from './fields.ts'

export type ToolSchemas = { readonly inputSchema?: unknown; readonly outputSchema?: unknown }

export type DraftSources = {
  /** Undefined if the tool does not exist, or the caller may not see it. */
  readonly tool: (name: string) => ToolSchemas | undefined
  readonly requires: (name: string) => readonly string[]
  /** The caller must not learn the names of tools that it cannot see. */
  readonly mayHideTools?: boolean | undefined
}

export type Drafted = { readonly definition: Record<string, unknown>; readonly warnings: string[] }

type Step = {
  readonly index: number
  readonly name: string
  readonly tool: string
  readonly needs: readonly Step[]
  /** One bit for each step that ends before this one starts. */
  readonly earlier: Uint32Array
}
type Output = { readonly step: Step; readonly field: Field }
type Input = { readonly schema: object; readonly shape: string; readonly users: string[]; isRequired: boolean }

const warningsMax = 50
const namesShownMax = 12

/** Throws `bad-request` for a cycle or a missing tool. The goal itself must exist. */
export function draftWorkflow(goal: string, sources: DraftSources): Drafted {
  const steps = stepsOf(followRequirements(goal, sources))
  const wiring = new Wiring()
  const written = steps.map((step) => {
    const { inputSchema, outputSchema } = sources.tool(step.tool) ?? {}
    const given = wiring.argumentsOf(step, fieldsOf(inputSchema))
    wiring.offer(step, fieldsOf(outputSchema))
    const dependsOn = step.needs.map(({ name }) => name)
    return [
      step.name,
      {
        tool: step.tool,
        ...(dependsOn.length > 0 && { dependsOn }),
        ...(given.length > 0 && { arguments: Object.fromEntries(given) }),
      },
    ] as const
  })
  const last = written.at(-1)?.[0] ?? ''
  const inputs = wiring.inputSchema()
  const definition = {
    name: last.replace(/^_/, 'w'),
    description: `Calls ${goal} after the tools that it requires`,
    ...(inputs && { inputs }),
    steps: Object.fromEntries(written),
    outputs: { result: `\${{ steps.${last}.output }}` },
  }
  return { definition, warnings: wiring.warnings() }
}

/** A depth-first walk, whose stack is the chain that an error shows. */
function followRequirements(goal: string, { tool, requires, mayHideTools }: DraftSources): Edges {
  const edges = new Map<string, readonly string[]>()
  const chain: { readonly tool: string; next: number }[] = []
  const open = new Set<string>()
  const enter = (name: string): void => {
    edges.set(name, [...new Set(requires(name))])
    chain.push({ tool: name, next: 0 })
    open.add(name)
  }
  const refuse = (problem: string, last: string, remedy: string): never => {
    const names = [...open, last]
    const shown = names.length > namesShownMax ? [...names.slice(0, 3), '...', ...names.slice(-8)] : names
    throw new OperatingError('bad-request', `${problem}: ${shown.join(' -> ')}; ${remedy}`, {
      details: { chain: names },
    })
  }
  enter(goal)
  for (let top = chain.at(-1); top !== undefined; top = chain.at(-1)) {
    const required = edges.get(top.tool)?.[top.next++]
    if (required === undefined) {
      open.delete(top.tool)
      chain.pop()
    } else if (open.has(required))
      refuse('the tools require each other in a cycle', required, 'remove one of them from "requires"')
    else if (edges.has(required)) continue
    else if (edges.size >= limits.steps)
      throw new OperatingError('bad-request', `${goal} requires more than the ${limits.steps} steps of a workflow`)
    else if (tool(required) !== undefined) enter(required)
    else if (mayHideTools === true)
      refuse('a required tool is not available to you', '(unavailable)', 'ask an operator')
    else refuse('no server offers a required tool', required, 'start its server, or correct "requires"')
  }
  return edges
}

/** Dependencies come first, so the goal is last. */
function stepsOf(edges: Edges): Step[] {
  const steps = new Map<string, Step>()
  const names = new Set<string>()
  for (const [index, tool] of sortTopologically(edges).entries()) {
    const needs = (edges.get(tool) ?? []).flatMap((other) => steps.get(other) ?? [])
    const earlier = new Uint32Array((index >> 5) + 1)
    // A later step often covers the ones before it.
    for (const need of needs.toSorted((left, right) => right.index - left.index)) {
      if (hasBit(earlier, need.index)) continue
      need.earlier.forEach((word, at) => (earlier[at] = (earlier[at] ?? 0) | word))
      earlier[need.index >> 5] = (earlier[need.index >> 5] ?? 0) | (1 << need.index)
    }
    const own = tool.replace(/^.+?__(?=.)/, '')
    const name = freeName([identifierOf(own), identifierOf(tool)], names)
    names.add(name)
    steps.set(tool, { index, name, tool, needs, earlier })
  }
  return [...steps.values()]
}

const hasBit = (bits: Uint32Array, index: number): boolean => ((bits[index >> 5] ?? 0) & (1 << index)) !== 0

/** Decides where each argument comes from. Steps pass through it in their order. */
class Wiring {
  readonly #outputs = new Map<string, Output[]>()
  readonly #inputs = new Map<string, Input>()
  readonly #warnings: string[] = []

  offer(step: Step, fields: readonly Field[]): void {
    for (const field of fields) {
      const outputs = this.#outputs.get(field.name) ?? []
      outputs.push({ step, field })
      this.#outputs.set(field.name, outputs)
    }
  }

  argumentsOf(step: Step, fields: readonly Field[]): [name: string, value: string][] {
    const omitted: string[] = []
    const given = fields.flatMap((field): [string, string][] => {
      const hasValue = field.isRequired || 'default' in field.schema
      const source = this.#fromStep(step, field) ?? (hasValue ? this.#fromInputs(step, field) : null)
      if (source === null) omitted.push(field.name)
      return source === null ? [] : [[field.name, `\${{ ${source} }}`]]
    })
    if (omitted.length > 0) this.#warnings.push(`${step.name}: optional arguments are left out: ${listed(omitted)}`)
    return given
  }

  inputSchema(): object | undefined {
    if (this.#inputs.size === 0) return undefined
    const inputs = [...this.#inputs]
    const required = inputs.flatMap(([name, { isRequired }]) => (isRequired ? [name] : []))
    const properties = Object.fromEntries(inputs.map(([name, { schema }]) => [name, schema]))
    return { type: 'object', properties, ...(required.length > 0 && { required }) }
  }

  warnings(): string[] {
    const shared = [...this.#inputs].flatMap(([name, { users }]) =>
      users.length > 1 ? [`the input "${name}" goes to ${listed(users)}; split it if they need different values`] : [],
    )
    const all = [...shared, ...this.#warnings]
    return all.length > warningsMax ? [...all.slice(0, warningsMax), `and ${all.length - warningsMax} more`] : all
  }

  #fromStep(step: Step, wanted: Field): string | null {
    const { name } = wanted
    const outputs = this.#outputs.get(name) ?? []
    const isEarlier = (output: Output): boolean => hasBit(step.earlier, output.step.index)
    const fits = (output: Output): boolean => isEarlier(output) && isAssignable(output.field, wanted)
    const warn = (text: string): void => void this.#warnings.push(`${step.name}: ${text}`)
    const chosen = outputs.findLast(fits)
    if (chosen === undefined) {
      const other = outputs.findLast(isEarlier)
      if (other !== undefined) warn(`the output "${name}" of ${other.step.name} is not used, because its type differs`)
      return null
    }
    const { step: source, field } = chosen
    const rival = outputs.findLast((each) => each !== chosen && !hasBit(source.earlier, each.step.index) && fits(each))
    if (rival !== undefined) warn(`"${name}" comes from ${source.name}, but ${rival.step.name} returns it too`)
    if (!field.isRequired) warn(`"${name}" comes from ${source.name}, which may leave it out`)
    return `steps.${source.name}.output${isIdentifier(name) ? `.${name}` : `[${JSON.stringify(name)}]`}`
  }

  /** Steps share an input if their arguments agree in everything but the description. */
  #fromInputs(step: Step, { name: own, schema, isRequired }: Field): string {
    const shape = JSON.stringify({ ...schema, description: undefined })
    const plain = identifierOf(own)
    const earlier = this.#inputs.get(plain)
    const isShared = earlier?.shape === shape && plain === own && earlier.users.at(-1) !== step.name
    const name = isShared ? plain : freeName([plain, identifierOf(`${step.name}_${own}`)], this.#inputs)
    const input = this.#inputs.get(name) ?? { schema, shape, users: [], isRequired: false }
    input.users.push(step.name)
    input.isRequired ||= isRequired && !('default' in schema)
    this.#inputs.set(name, input)
    return `inputs.${name}`
  }
}

const reservedWords: ReadonlySet<string> = new Set(
  'true false null in as break const continue else for function if import let loop package namespace return var void while constructor prototype'.split(
    ' ',
  ),
)

const isIdentifier = (name: string): boolean => /^(?!__)[A-Za-z_]\w*$/.test(name) && !reservedWords.has(name)

/** A name that is valid for a step, and that an expression can spell after a dot. */
function identifierOf(text: string): string {
  const name = text.replaceAll(/[\W_]+/g, '_').slice(0, 56)
  return isIdentifier(name) ? name : `_${name}`
}

function freeName([first = '', second = '']: readonly string[], taken: { has(name: string): boolean }): string {
  let name = taken.has(first) ? second : first
  for (let count = 2; taken.has(name); count++) name = `${second}_${count}`
  return name
}

function listed(names: readonly string[]): string {
  return names.slice(0, namesShownMax).join(', ') + (names.length > namesShownMax ? ', ...' : '')
}
