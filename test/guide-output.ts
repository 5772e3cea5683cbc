/** Reads the commands of a guide, and compares the output that the guide shows with the output of a real run. */
import { readFileSync } from 'node:fs'
import { stripVTControlCharacters } from 'node:util'

/** A `sh` block, and the `text` block after it, if the guide shows the output. */
export type GuideStep = { readonly commands: string; readonly shown: string | undefined }

/** The steps of a page, or of the section that has this heading. Blocks may be indented, as in a numbered list. */
export function guideSteps(page: string, heading?: string): GuideStep[] {
  const blocks = blocksOf(page, heading)
  return blocks.flatMap(({ language, body }, index) => {
    const next = blocks.at(index + 1)
    return language === 'sh' ? [{ commands: body, shown: next?.language === 'text' ? next.body : undefined }] : []
  })
}

/** The first block of a section in this language, such as a file that the reader saves. */
export function guideExample(page: string, heading: string, language: string): string {
  const block = blocksOf(page, heading).find((each) => each.language === language)
  if (!block) throw new Error(`the section "${heading}" has no ${language} block`)
  return block.body
}

function blocksOf(page: string, heading?: string): { language: string; body: string }[] {
  const text = readFileSync(page, 'utf8')
  const found = (heading === undefined ? text : section(text, heading)).matchAll(/^( *)```(\w+)\n(.*?)^\1```/gms)
  return [...found].map(([, indent, language, body]) => ({
    language,
    body: body.replaceAll(new RegExp(`^${indent}`, 'gm'), ''),
  }))
}

function section(text: string, heading: string): string {
  // A shell comment looks like a heading, so a block is matched as a whole, and then has no level.
  const headings = [...text.matchAll(/^ *```.*?^ *```|^(#+) ([^\n]*)/gms)].filter(([, level]) => level)
  const start = headings.find(([, , title]) => title === heading)
  if (!start) throw new Error(`the guide has no heading "${heading}"`)
  const end = headings.find((other) => other.index > start.index && other[1].length <= start[1].length)
  return text.slice(start.index, end?.index)
}

/** Values that differ from run to run. Counts are not among them: "2 of 3 voters" must be exact. */
const VARYING: readonly RegExp[] = [
  /\b\d{4}-\d\d-\d\d(?:[T ]\d\d[:-]\d\d(?:[:-]\d\d)?(?:[.-]\d+)?Z?)?/, // a date
  /\b\d\d:\d\d:\d\d(?:\.\d+)?/, // a time of day
  /\b[\da-f]{8}(?:-[\da-f]{4}){3}-[\da-f]{12}\b/, // a UUID
  /\b[\da-f]{8,}\b/, // an id or a digest
  /\b\d+\.\d+\.\d+\.\d+(?::\d+)?|\blocalhost:\d+/, // an address
  /<?\b\d+(?:\.\d+)? ?(?:ms|[smhd])(?: ?\d+ ?[smh])?\b/, // a duration
  /\b\d+(?:\.\d+)? ?(?:[kKMG]i?)?B\b/, // a size
  /\b\d+(?:\.\d+)? ?%/, // a percentage
]

/**
 * Throws unless the real output has the lines that the guide shows, whole and in the same order. It may have other
 * lines too. `…` stands for any text within a line, and the width of a table's columns does not matter. `alsoVarying`
 * matches further values that may differ, such as the name of the leader.
 */
export function expectShown(actual: string, shown: string, alsoVarying: readonly RegExp[] = []): void {
  const varying = [...alsoVarying, ...VARYING].map(({ source }) => `(?:${source})`).join('|')
  const lines = linesOf(actual)
  let next = 0
  for (const line of linesOf(shown).filter((text) => text !== '…')) {
    const pattern = patternOf(line, varying)
    next = lines.findIndex((text, index) => index >= next && pattern.test(text)) + 1
    if (next === 0) throw new Error(`the guide shows\n${line}\nbut the output is\n${actual}`)
  }
}

function linesOf(text: string): string[] {
  return stripVTControlCharacters(text)
    .split('\n')
    .map((line) => line.trim().replaceAll(/\s+/g, ' '))
    .filter((line) => line !== '')
}

function patternOf(line: string, varying: string): RegExp {
  const parts = line.split(/ ?… ?/).map((part) =>
    part
      .replaceAll(new RegExp(varying, 'g'), '\0')
      .replaceAll(/[$()*+.?[\\\]^{|}]/g, String.raw`\$&`)
      .replaceAll('\0', () => `(?:${varying})`),
  )
  return new RegExp(`^${parts.join('.*')}$`)
}
