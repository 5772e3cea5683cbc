/** Reads a definition from YAML or JSON, and reports its problems by line. */
import { parseDocument, type ParsedDocument } from '../../../config/document/parse.ts'
import { keyText } from '../../../config/document/tree.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { isObject } from '../../../std/is-object.ts'
import { limits } from '../base/limits.ts'
import { applyRequirements, compileWorkflow, type CompiledWorkflow } from './compile.ts'
import { withoutEmptyKeys } from './empty-keys.ts'
import { requirementsAmong } from './graph.ts'
import { checkSize, lint } from './lint.ts'
import { DefinitionError, type Path, type Problem } from './problems.ts'

type ParseOptions = {
  /** The name under which it is stored. The definition may leave it out. */
  readonly name?: string
  readonly requires?: (tool: string) => readonly string[]
  /** The text, if the caller has parsed it already. */
  readonly document?: ParsedDocument
  /** False if the text was printed from an object, so that its lines mean nothing to the author. */
  readonly hasLines?: boolean
}

const problemsShownMax = 20

/** Throws `bad-request`, with `details.problems`. */
export function parseWorkflow(
  text: string,
  { name, requires = () => [], document, hasLines = true }: ParseOptions = {},
): CompiledWorkflow {
  const parsed = document ?? parseDocument(text)
  const { value, problems } = parsed
  const source = text.split('\n')
  if (problems.length > 0)
    throw invalid(
      problems.map(({ line, path, text: message }) => ({
        line,
        path,
        message: withQuotingHint(message, source[line - 1]),
      })),
    )
  try {
    if (!isObject(value)) throw problem([], 'expected a map with "name" and "steps"')
    if (name !== undefined && (value.name ?? name) !== name)
      throw problem(['name'], `differs from "${name}" in the URL`)
    if (Buffer.byteLength(JSON.stringify(value)) > limits.definitionBytes)
      throw problem([], `the definition exceeds the limit of ${limits.definitionBytes} bytes as JSON`)
    checkSize(value)
    const workflow = compileWorkflow({ name, ...withoutEmptyKeys(value) })
    const mistakes = [...lint(workflow.definition, (path) => source[lineOf(parsed, path) - 1] ?? '')]
    if (mistakes.length > 0) throw new DefinitionError(mistakes)
    return applyRequirements(workflow, requirementsAmong(workflow.tools, requires))
  } catch (error) {
    if (!(error instanceof DefinitionError)) throw error
    throw invalidDefinition(error.problems, hasLines ? parsed : undefined)
  }
}

/** Without the document, every problem has line 0, which the message leaves out. */
export function invalidDefinition(problems: readonly Problem[], document: ParsedDocument | undefined): OperatingError {
  return invalid(problems.map((each) => ({ ...each, line: document === undefined ? 0 : lineOf(document, each.path) })))
}

/** The line of a value, or of its nearest ancestor if it is absent. */
export function lineOf(document: Pick<ParsedDocument, 'lines'>, path: Path): number {
  return path.length === 0 ? 1 : (document.lines.get(keyText(path)) ?? lineOf(document, path.slice(0, -1)))
}

/** YAML reads the colon of `a ? b : c` or of a map literal as the end of a key. */
function withQuotingHint(message: string, line = ''): string {
  const isExpression = message.includes('Nested mappings') && (line.includes('${{') || line.includes(' ? '))
  return isExpression ? `${message}; put the expression in quotes, because it contains ": "` : message
}

const problem = (path: Path, message: string): DefinitionError => new DefinitionError([{ path, message }])

function invalid(all: readonly (Problem & { line: number })[]): OperatingError {
  const problems = all
    .toSorted((left, right) => left.line - right.line)
    .slice(0, problemsShownMax)
    .map(({ line, path, message }) => ({ line, path: keyText(path), message: message.slice(0, limits.errorLength) }))
  const lines = problems.map(
    ({ line, path, message }) => `${line === 0 ? '' : `line ${line}: `}${path === '' ? '' : `${path}: `}${message}`,
  )
  if (all.length > problems.length) lines.push(`and ${all.length - problems.length} more`)
  return new OperatingError('bad-request', ['invalid workflow:', ...lines].join(lines.length > 1 ? '\n  ' : ' '), {
    details: { problems },
  })
}
