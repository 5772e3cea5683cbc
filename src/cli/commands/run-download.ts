/** `quorate run download`. */
import type { Command } from 'commander'
import { fileNameProblem } from '../../features/workflows/files/core/names.ts'
import { runDownload } from '../../features/workflows/files/operations.ts'
import { OperatingError } from '../../model/operating-error.ts'
import { talksToNode, withClient, type CommandContext, type NodeOptions } from '../command.ts'
import { printJson } from '../printers/printers.ts'
import { say } from '../printers/terminal.ts'
import { fullRunId } from './run-id.ts'
import { saveDownload, transfer } from './transfer.ts'

type Options = NodeOptions & { readonly output?: string; readonly force?: boolean }

export function addRunDownload(run: Command, context: CommandContext): void {
  const { terminal } = context
  talksToNode(run.command('download <id> <step> <name>').description('download an output file of a step'))
    .option('-o, --output <file>', 'where to save it, or - for stdout (default: its name, in this directory)')
    .option('--force', 'replace an existing file')
    .action((given: string, step: string, name: string, options: Options) =>
      context.run(() =>
        withClient(context, options, async (client) => {
          const problem = fileNameProblem(name)
          if (problem !== null) throw new OperatingError('bad-request', problem)
          const id = await fullRunId(client, given)
          const file = options.output ?? `./${name}`
          const bytes = await saveDownload(client.download(runDownload, { id, step, name }, transfer), file, {
            terminal,
            options,
          })
          if (file === '-') return
          if (options.json) printJson(terminal, { name, file, bytes })
          else say(terminal, `saved ${bytes} bytes to ${file}`)
        }),
      ),
    )
}
