/** Finds the files that `apply` is given, and splits each into its documents. */
import { readdir, realpath, stat } from 'node:fs/promises'
import path from 'node:path'
import { formatOf, parseTree, type ParsedTree } from '../../config/document/parse.ts'
import { plainValue, walk, type Diagnostic } from '../../config/document/tree.ts'
import { OperatingError } from '../../model/operating-error.ts'
import { readDefinitionText } from '../commands/workflows/workflow-file.ts'
import type { Terminal } from '../printers/terminal.ts'
import { isApiDocument } from './api-documents.ts'

export type InputFile = { readonly file: string; readonly text: string }

export type Document = InputFile & {
  /** Its lines count from the start of the file. */
  readonly parsed: ParsedTree
  /** The line of the file at which a line of `text` stands. */
  readonly lineAt: (line: number) => number
}

export const filesMax = 2000
const extensions = /\.(?:ya?ml|json[c5]?|toml)$/i

/** A directory stands for the files in and below it, apart from hidden ones. OpenAPI documents are left out. */
export async function readFiles(terminal: Terminal, given: readonly string[]): Promise<InputFile[]> {
  const seen = new Set<string>()
  const files: InputFile[] = []
  const visit = async (file: string, isNamed: boolean): Promise<number> => {
    const isDirectory = file !== '-' && (await stat(file).catch(() => null))?.isDirectory() === true
    if (!isDirectory && !isNamed && !extensions.test(file)) return 0
    const identity = await realpath(file).catch(() => file)
    if (seen.has(identity)) return 1
    seen.add(identity)
    if (file !== '-' && (await isApiDocument(file))) return 1
    if (files.length === filesMax) throw new OperatingError('too-large', `apply reads at most ${filesMax} files`)
    if (!isDirectory)
      return files.push({ file: file === '-' ? 'stdin' : file, text: await readDefinitionText(terminal, file) })
    const names = await readdir(file).catch((cause: unknown) => {
      throw new OperatingError('bad-request', `cannot read ${file}`, { cause })
    })
    let found = 0
    for (const name of names.toSorted())
      if (!name.startsWith('.') && name !== 'node_modules') found += await visit(path.join(file, name), false)
    return found
  }
  for (const file of given)
    if ((await visit(file, true)) === 0)
      throw new OperatingError('bad-request', `${file} has no YAML, JSON or TOML file`)
  // With nothing declared, pruning would remove everything.
  if (files.length === 0)
    throw new OperatingError(
      'bad-request',
      'the files hold only OpenAPI documents; name one in the api.openapi of a server',
    )
  return files
}

/** YAML separates documents with `---`. A list of maps is several documents too, which is how JSON can hold them. */
export function documentsIn({ file, text }: InputFile): Document[] {
  const format = formatOf(file)
  const plain = text.replace(/^\uFEFF+/, '').replaceAll(/\r\n?/g, '\n')
  // A directive belongs to the document after it. Files that were joined with `cat` keep their byte order marks.
  const parts =
    format === 'yaml' ? plain.replaceAll(/^\uFEFF/gm, '').split(/^(?<!^%.*\n)(?=(?:%.*\n)*---(?:\s|$))/m) : [plain]
  let linesBefore = 0
  return parts.flatMap((part): Document[] => {
    const offset = linesBefore
    linesBefore += part.split('\n').length - 1
    const parsed = shifted(parseTree(part, format), offset)
    const { tree, problems } = parsed
    if (problems.length > 0 || tree.kind === 'map')
      return [{ file, text: part, parsed, lineAt: (line) => line + offset }]
    if (tree.kind !== 'list' || tree.items.some(({ kind }) => kind !== 'map'))
      return plainValue(tree) === null ? [] : [{ file, text: part, parsed, lineAt: (line) => line + offset }]
    return tree.items.map((item, index) => ({
      file,
      text: JSON.stringify(plainValue(item)),
      parsed: { tree: item, problems: [], warnings: index === 0 ? parsed.warnings : [] },
      lineAt: () => item.line,
    }))
  })
}

function shifted({ tree, problems, warnings }: ParsedTree, offset: number): ParsedTree {
  const shift = ({ line, text, ...rest }: Diagnostic): Diagnostic => ({
    ...rest,
    line: line + offset,
    text: text.replace(/(?<=on line )\d+/, (earlier) => String(Number(earlier) + offset)),
  })
  walk(tree, (node) => void (node.line += offset))
  return { tree, problems: problems.map(shift), warnings: warnings.map(shift) }
}

export const keysIn = ({ parsed: { tree } }: Document): string[] =>
  tree.kind === 'map' ? [...tree.entries.keys()] : []

/** The tests of a workflow usually lie beside it, and declare nothing. */
export function isWorkflowTest(document: Document): boolean {
  return keysIn(document).toSorted().join() === 'tests,workflow'
}
