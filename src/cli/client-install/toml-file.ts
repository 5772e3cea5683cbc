/** Sets one table in TOML by lines, so that comments and layout stay. */
import { parse, stringify, TomlError } from 'smol-toml'
import { valueAt } from '../../config/values.ts'
import { isObject } from '../../std/is-object.ts'
import type { Entry } from './clients.ts'
import { InvalidFile, isSame, withValue, type FileFormat } from './file-format.ts'

export const tomlFile: FileFormat = {
  parse(text) {
    try {
      return parse(text, { integersAsBigInt: 'asNeeded' })
    } catch (error) {
      throw error instanceof TomlError ? new InvalidFile(`line ${error.line} is not valid TOML`) : error
    }
  },

  withEntry(text, { path, entry, eol }) {
    const print = (members: Entry): string =>
      `${stringify(withValue({}, path, members)).trim()}\n`.replaceAll('\n', eol)
    const blocks = blocksOf(text)
    const below = blocks.map((block) => memberOfHeader(block, path))
    const last = below.findLastIndex((member) => member !== null)
    if (last === -1) return `${text}${text === '' ? '' : text.endsWith('\n') ? eol : eol + eol}${print(entry)}`
    const found = valueAt(tomlFile.parse(text), path)
    const old = isObject(found) ? found : {}
    const isChanged = (name: string): boolean => !isSame(old[name], entry[name])
    const changed = Object.entries(entry).filter(([name]) => isChanged(name))
    const values = Object.fromEntries(changed.filter(([, value]) => !isObject(value)))
    const tables = changed.filter(([, value]) => isObject(value)).map(([name, value]) => eol + print({ [name]: value }))
    const lines = Object.keys(values).length === 0 ? '' : `${stringify(values).trim()}\n`.replaceAll('\n', eol)
    return blocks
      .map((block, index) => {
        const member = below[index] ?? null
        if (member === null) return block
        const all = (block.endsWith('\n') ? block : block + eol).split(/(?<=\n)/)
        const end = endOfTable(all)
        const [header = '', ...body] = all.slice(0, end)
        const own = member === '' ? header + lines + withoutMembers(body, isChanged) : header + body.join('')
        const kept = member !== '' && isChanged(member) ? '' : own
        // An entry that consists of subtables has no header yet.
        const missing = lines === '' || below.includes('') ? [] : [eol + print(values)]
        return kept + (index === last ? [...missing, ...tables].join('') : '') + all.slice(end).join('')
      })
      .join('')
  },

  withoutEntry: (text, path) =>
    blocksOf(text)
      .map((block) => {
        if (memberOfHeader(block, path) === null) return block
        const lines = block.split(/(?<=\n)/)
        return lines.slice(endOfTable(lines)).join('').trimStart()
      })
      .join(''),
}

/** Each but the first begins with a table's header. */
function blocksOf(text: string): string[] {
  return text.split(/^(?=[ \t]*\[.*\][ \t]*(?:#.*)?$)/m)
}

/** The comments at the end of a table introduce the next one. */
function endOfTable(lines: readonly string[]): number {
  return lines.findLastIndex((line) => !/^\s*(?:#|$)/.test(line)) + 1
}

/**
 * '' if the block's header names the table, the member if it names one below it, and otherwise null. Quoting does not
 * matter.
 */
function memberOfHeader(block: string, path: readonly string[]): string | null {
  const found = valueAt(parsed(/^[ \t]*\[.*/.exec(block)?.[0] ?? ''), path)
  return isObject(found) ? (Object.keys(found)[0] ?? '') : null
}

/** A value may span several lines, so lines are collected until they parse. */
function withoutMembers(lines: readonly string[], isRemoved: (name: string) => boolean): string {
  let kept = ''
  let statement = ''
  for (const line of lines) {
    statement += line
    const members = parsed(statement)
    if (members === undefined) continue
    if (!Object.keys(members).some(isRemoved)) kept += statement
    statement = ''
  }
  return kept + statement
}

/** Undefined for a fragment, such as a line of an array that looks like a header. */
function parsed(text: string): Entry | undefined {
  try {
    return parse(text, { integersAsBigInt: 'asNeeded' })
  } catch {
    return undefined
  }
}
