/** `quorate workflow lint` and `validate`. Both take what `apply` takes, and check the workflows in it. */
import { stepsOf } from '../../../features/workflows/definition/uses.ts'
import { workflowValidate } from '../../../features/workflows/api/operations.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { isConfiguration, workflowProblemText } from '../../apply/declarations.ts'
import { isWorkflowTest } from '../../apply/documents.ts'
import type { NodeOptions } from '../../command.ts'
import { exitCodes, type ExitCode } from '../../exit-codes.ts'
import type { Invocation } from '../../node-command.ts'
import { printJson } from '../../printers/printers.ts'
import { say, warn } from '../../printers/terminal.ts'
import { visitDocuments } from './workflow-documents.ts'
import { parseWorkflowFile, type WorkflowFile } from './workflow-file.ts'

export type CheckInvocation = Invocation<NodeOptions & { readonly strict?: boolean }>

type Checked = {
  readonly valid: boolean
  readonly warnings: readonly string[]
  readonly problems?: readonly Parameters<typeof workflowProblemText>[0][]
}

export function lint(invocation: CheckInvocation, paths: readonly string[]): Promise<ExitCode> {
  return checkAll(invocation, paths, async ({ workflow: { definition }, findWarnings }) => ({
    valid: true,
    definition,
    warnings: findWarnings(),
  }))
}

export function validate(invocation: CheckInvocation, paths: readonly string[]): Promise<ExitCode> {
  return checkAll(invocation, paths, ({ workflow, text }) =>
    invocation.client.call(workflowValidate, { name: workflow.definition.name, definition: text }),
  )
}

function checkAll(
  { terminal, options }: CheckInvocation,
  paths: readonly string[],
  check: (file: WorkflowFile) => Promise<Checked>,
): Promise<ExitCode> {
  return visitDocuments(terminal, paths, {
    subject: 'workflow',
    skips: (document) => isWorkflowTest(document) || isConfiguration(document),
    async visit({ file, text, lineAt }) {
      // The blank lines make every message name its line in the whole file.
      const parsed = await parseWorkflowFile(file, '\n'.repeat(lineAt(1) - 1) + text)
      const result = await check(parsed)
      const { valid, warnings, problems = [] } = result
      for (const warning of warnings) warn(terminal, `${file}: ${warning}`)
      if (options.json === true) printJson(terminal, result)
      if (!valid)
        throw new OperatingError(
          'bad-request',
          [`${file}: invalid workflow:`, ...problems.map(workflowProblemText)].join('\n  '),
        )
      const { definition } = parsed.workflow
      if (options.strict === true && warnings.length > 0) {
        say(terminal, `${file}: workflow ${definition.name} fails --strict (warnings: ${warnings.length})`)
        return exitCodes.failed
      }
      if (options.json !== true)
        say(terminal, `${file}: workflow ${definition.name} is valid (steps: ${stepsOf(definition).length})`)
      return exitCodes.done
    },
  })
}
