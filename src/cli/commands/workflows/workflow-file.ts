/** Reads and checks the workflow files that commands are given. */
import { readFile, stat } from 'node:fs/promises'
import type { CompiledWorkflow } from '../../../features/workflows/definition/compile.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { decodeText } from '../../../std/text/decode-text.ts'
import { argumentText } from '../../command.ts'
import type { Terminal } from '../../printers/terminal.ts'

export const fileBytesMax = 4 * 1024 * 1024

export const isFileArgument = (argument: string): boolean => /^-$|[/\\]|\.(?:ya?ml|jsonc?)$/i.test(argument)

export type WorkflowFile = {
  readonly text: string
  readonly workflow: CompiledWorkflow
  readonly findWarnings: () => string[]
}

export async function readWorkflowFile(terminal: Terminal, file: string): Promise<WorkflowFile> {
  return parseWorkflowFile(file, await readDefinitionText(terminal, file))
}

export async function parseWorkflowFile(file: string, text: string): Promise<WorkflowFile> {
  const { parseWorkflow } = await import('../../../features/workflows/definition/parse.ts')
  const { workflowWarnings } = await import('../../../features/workflows/warnings/warnings.ts')
  const { parseDocument } = await import('../../../config/document/parse.ts')
  try {
    const document = parseDocument(text)
    const workflow = parseWorkflow(text, { document })
    return { text, workflow, findWarnings: () => workflowWarnings(workflow, undefined, document) }
  } catch (cause) {
    throw cause instanceof OperatingError ? new OperatingError(cause.code, file, { cause }) : cause
  }
}

/** `-` reads stdin. */
export async function readDefinitionText(terminal: Terminal, file: string): Promise<string> {
  if (file === '-') return argumentText(terminal, file)
  try {
    if ((await stat(file)).size > fileBytesMax) throw new Error(`it is larger than ${fileBytesMax} bytes`)
    return decodeText(await readFile(file))
  } catch (cause) {
    if ((cause as NodeJS.ErrnoException).code === 'ENOENT')
      throw new OperatingError('not-found', `file ${file} not found`)
    throw new OperatingError('bad-request', `cannot read ${file}`, { cause })
  }
}
