/** Checks the `files` of a tool step. */
import { fileArgumentOf } from '../../../model/server/http-api.ts'
import type { Path, Report } from './problems.ts'
import type { StepDefinition } from './schema.ts'
import type { Template } from './template.ts'
import { fileNameProblem } from '../base/file-names.ts'

export type FileTemplates = { readonly in: Template; readonly out: Template }

/** The arguments that would name the step's files to an HTTP API. */
function streamingArguments({ arguments: given }: StepDefinition): string[] {
  return Object.keys(given ?? {}).filter((name) => (fileArgumentOf(name) ?? 'base64') !== 'base64')
}

/** Null: the step has no files, and needs neither a directory nor a URL. */
export function compileFiles(
  step: StepDefinition,
  args: Template,
  { template, report }: { template: (value: unknown, path: Path) => Template; report: Report },
): FileTemplates | null {
  const { files } = step
  const isLocated = args.variables.has('step')
  if (files === undefined && !isLocated) return null
  if (!isLocated && streamingArguments(step).length === 0)
    report(
      ['files'],
      'the tool cannot find the files; pass it step.dir or step.url in "arguments", or to an HTTP API, file or saveAs',
    )
  const { in: inputs = {}, out = [] } = files ?? {}
  const check = (name: string, path: Path): void => {
    const problem = fileNameProblem(name)
    if (problem !== null) report(['files', ...path], problem)
  }
  if (typeof inputs === 'object')
    for (const [key, file] of Object.entries(inputs)) {
      const place = Array.isArray(inputs) ? Number(key) : key
      if (typeof place === 'string') check(place, ['in', place])
      if (!file.includes('${{'))
        report(['files', 'in', place], `expected a file, as in \${{ steps.NAME.files['rows.csv'] }}`)
    }
  if (typeof out === 'object')
    for (const [index, name] of out.entries()) if (!name.includes('${{')) check(name, ['out', index])
  return { in: template(inputs, ['files', 'in']), out: template(out, ['files', 'out']) }
}
