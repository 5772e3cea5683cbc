/** Finds the files that `apply` is given, and splits each into its documents. */
import { readdir, readFile, realpath, stat } from 'node:fs/promises'
import path from 'node:path'
import { formatOf, parseTree, type ParsedTree } from '../../config/document/parse.ts'
import { plainValue, walk, type Diagnostic } from '../../config/document/tree.ts'
import { valueAt } from '../../config/values.ts'
import { OperatingError } from '../../model/operating-error.ts'
import { isPackageDigest } from '../../model/server/package.ts'
import { uploadKeysOf } from '../../model/server/server-defaults.ts'
import { isObject } from '../../std/is-object.ts'
import { decodeText } from '../../std/text/decode-text.ts'
import { fileBytesMax, readDefinitionText } from '../commands/workflows/workflow-file.ts'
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

/**
 * A directory stands for the files in and below it, apart from hidden ones. OpenAPI documents are left out, and so is
 * the code of a server, which has files such as `package.json`.
 */
export async function readFiles(terminal: Terminal, given: readonly string[]): Promise<InputFile[]> {
  const found = await findFiles(given)
  const codeFolders: string[] = []
  for (const { file } of found) codeFolders.push(...(await codeFoldersOf(file)))
  const files: InputFile[] = []
  for (const { file, identity, isNamed } of found) {
    if (!isNamed && codeFolders.some((folder) => identity.startsWith(folder))) continue
    if (file !== '-' && (await isApiDocument(file))) continue
    if (files.length === filesMax) throw new OperatingError('too-large', `apply reads at most ${filesMax} files`)
    files.push({ file: file === '-' ? 'stdin' : file, text: await readDefinitionText(terminal, file) })
  }
  // With nothing declared, pruning would remove everything.
  if (files.length === 0)
    throw new OperatingError(
      'bad-request',
      'the files hold only OpenAPI documents; name one in the api.openapi of a server',
    )
  return files
}

/** `identity` is the real path. */
type Found = { readonly file: string; readonly identity: string; readonly isNamed: boolean }

async function findFiles(given: readonly string[]): Promise<Found[]> {
  const seen = new Set<string>()
  const files: Found[] = []
  const visit = async (file: string, isNamed: boolean): Promise<number> => {
    const isDirectory = file !== '-' && (await stat(file).catch(() => null))?.isDirectory() === true
    if (!isDirectory && !isNamed && !extensions.test(file)) return 0
    const identity = await realpath(file).catch(() => file)
    if (seen.has(identity)) return 1
    seen.add(identity)
    if (!isDirectory) return files.push({ file, identity, isNamed })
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
  return files
}

/**
 * The real paths, with a final separator, of the folders that the file's servers upload. A folder that holds the file
 * itself does not count, because the files beside it may declare more. A file that cannot be read is reported later.
 */
async function codeFoldersOf(file: string): Promise<string[]> {
  // A pipe can be read only once.
  const stats = file === '-' ? null : await stat(file).catch(() => null)
  if (stats?.isFile() !== true || stats.size > fileBytesMax) return []
  const text = await readFile(file)
    .then(decodeText)
    .catch(() => '')
  if (!text.includes('upload')) return []
  const entries = documentsIn({ file, text }).flatMap(({ parsed }) => {
    const servers = valueAt(plainValue(parsed.tree), ['mcpServers'])
    return isObject(servers) ? Object.values(servers).filter(isObject) : []
  })
  const folders = entries.flatMap((entry) => folderOf(entry, path.dirname(file)) ?? [])
  const paths = await Promise.all(folders.map((folder) => realpath(folder).catch(() => null)))
  const own = await realpath(file)
  return paths
    .flatMap((each) => (each === null ? [] : path.join(each, path.sep)))
    .filter((each) => !own.startsWith(each))
}

/** The path that a server's `package.upload` names, starting at `base`. Null if it has a digest or a node's variable. */
export function folderOf(entry: Readonly<Record<string, unknown>>, base: string): string | null {
  const upload = uploadKeysOf(entry)?.['upload']
  if (typeof upload !== 'string' || upload === '' || isPackageDigest(upload) || upload.includes('${')) return null
  return path.isAbsolute(upload) ? upload : path.join(base, upload)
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
