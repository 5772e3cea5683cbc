/** Finds things in the text of a workflow. The node does the parsing, which keeps a YAML parser out of the page. */
import { objectOf, stringOf } from './json.ts'

/** The top-level name in YAML or JSON, or empty. */
export function nameIn(text: string): string {
  try {
    return stringOf(objectOf(JSON.parse(text)).name)
  } catch {
    const [, name = ''] = /^(?:\s*\{\s*)?["']?name["']?[ \t]*:[ \t]*["']?([^\n"',#}]*)/m.exec(text) ?? []
    return name.trim()
  }
}

/** The lines of one step in the YAML that the node prints. */
export function stepIn(yaml: string, step: string): string | undefined {
  const sections = yaml.split(/^(?=\S)/m).filter((section) => /^(?:steps|finally):/.test(section))
  const blocks = sections.flatMap((section) => section.split(/^(?= {2}\S)/m))
  const block = blocks.find((each) => each.startsWith(`  ${step}:`) || each.startsWith(`  "${step}":`))
  return block?.replaceAll(/^ {2}/gm, '')
}

/** Splits a warning into its line and the rest. */
export function locate(warning: string): { line: number; message: string } {
  const [, line = '1', message = warning] = /^line (\d+): (.*)$/s.exec(warning) ?? []
  return { line: Number(line), message }
}
