/** `quorate run download`. */
import { fileNameProblem } from '../../../features/workflows/base/file-names.ts'
import { runDownload } from '../../../features/workflows/service/files/operations.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { NodeOptions } from '../../command.ts'
import type { Invocation, Verb } from '../../node-command.ts'
import { fullRunId } from './run-id.ts'
import { saveDownload, transfer } from '../../transfer.ts'

type Options = NodeOptions & { readonly output?: string; readonly force?: boolean }

export function addRunDownload(verb: Verb): void {
  verb('download <id> <step> <name>', 'download an output file of a step', download)
    .option('-o, --output <file>', 'where to save it, or - for stdout (default: its name, in this directory)')
    .option('--force', 'replace an existing file')
}

async function download(
  { terminal, client, options, report }: Invocation<Options>,
  given: string,
  step: string,
  name: string,
): Promise<void> {
  const problem = fileNameProblem(name)
  if (problem !== null) throw new OperatingError('bad-request', problem)
  const id = await fullRunId(client, given)
  const file = options.output ?? `./${name}`
  const bytes = await saveDownload(client.download(runDownload, { id, step, name }, transfer), file, {
    terminal,
    options,
  })
  if (file === '-') return
  report({ name, file, bytes }, `saved ${bytes} bytes to ${file}`)
}
