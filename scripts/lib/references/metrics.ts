/** The metrics, from the literals in the calls that declare them. */
import { code, plain, source, sourceFiles, table } from './markdown.ts'

const declaration =
  /\.(gauge|counter|eventCounter|histogram)\(\s*'([a-z0-9_]+)',\s*(?:'([^']*)'|"([^"]*)")(?:,\s*('\w+'|\[[^\]]*\]))?/g

export function metricsReference(): string {
  const rows = sourceFiles()
    .flatMap((file) => [...source(file).matchAll(declaration)])
    .map(([, kind, name = '', help, otherHelp, labels = '']) => [
      code(name),
      kind === 'eventCounter' ? 'counter' : (kind ?? ''),
      (labels.match(/\w+/g) ?? []).map(code).join(', '),
      plain(help ?? otherHelp ?? ''),
    ])
    .sort(([a = ''], [b = '']) => (a < b ? -1 : 1))
  return table(['Name', 'Type', 'Labels', 'Meaning'], rows)
}
