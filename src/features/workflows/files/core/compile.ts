/** Checks the `files` of a tool step. */
import type { Path, Report } from '../../definition/problems.ts'
import type { StepDefinition } from '../../definition/schema.ts'
import type { Template } from '../../definition/template.ts'
import { fileNameProblem } from './names.ts'

export type FileTemplates = { readonly in: Template; readonly out: Template }

/** Null: the step needs neither a directory nor a URL. */
export function compileFiles(
  { files }: StepDefinition,
  args: Template,
  { template, report }: { template: (value: unknown, path: Path) => Template; report: Report },
): FileTemplates | null {
  const isLocated = args.variables.has('step')
  if (files === undefined && !isLocated) return null
  if (!isLocated) report(['files'], 'the tool cannot find the files; pass it step.dir or step.url in "arguments"')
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
