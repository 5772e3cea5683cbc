/** Sets one table in TOML by lines, so that comments and layout stay. */
import { parse, stringify, TomlError } from 'smol-toml'
import { valueAt } from '../../config/values.ts'
import { InvalidFile, type FileFormat } from './file-format.ts'

export const tomlFile: FileFormat = {
  parse(text) {
    try {
      return parse(text, { integersAsBigInt: 'asNeeded' })
    } catch (error) {
      throw error instanceof TomlError ? new InvalidFile(`line ${error.line} is not valid TOML`) : error
    }
  },

  withEntry(text, { section, name, entry, eol }) {
    const table = `${stringify({ [section]: { [name]: entry } }).trim()}\n`.replaceAll('\n', eol)
    const blocks = text.split(/^(?=[ \t]*\[.*\][ \t]*(?:#.*)?$)/m)
    const first = blocks.findIndex((block) => isTableOf(block, [section, name]))
    if (first === -1) return `${text}${text === '' ? '' : text.endsWith('\n') ? eol : eol + eol}${table}`
    return blocks
      .map((block, index) => {
        if (!isTableOf(block, [section, name])) return block
        // The comments at the end of a table introduce the next one.
        const lines = block.split(/(?<=\n)/)
        const trailer = lines.slice(lines.findLastIndex((line) => !/^\s*(?:#|$)/.test(line)) + 1).join('')
        return index === first ? table + trailer : trailer.trimStart()
      })
      .join('')
  },
}

/** Whether the block's header names the table or one below it, however it is quoted. */
function isTableOf(block: string, path: readonly string[]): boolean {
  const header = /^[ \t]*\[.*/.exec(block)?.[0]
  try {
    return header !== undefined && valueAt(parse(header), path) !== undefined
  } catch {
    // A line of an array or a string can look like a header.
    return false
  }
}
