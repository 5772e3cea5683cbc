/**
 * Reads the arguments and variables of a command as people type or paste them. Quotes keep spaces, and within them a
 * doubled quote stands for itself. A backslash has no meaning, so Windows paths need no escapes.
 */
const quotedPattern = String.raw`"(?:[^"]|"")*"|'(?:[^']|'')*'`
const wholeQuoted = new RegExp(`^(?:${quotedPattern})$`)
/** A quote counts only at the start of a word or of its value, so that `it's` and `{"a":1}` stay as they are. */
const quotedStart = /^([\w.-]+=)?(["'].*)$/
const wordPattern = new RegExp(String.raw`(?:[\w.-]+=)?(?:${quotedPattern})(?!\S)|\S+`, 'g')
/** An option and a space, or a quote. */
const severalWords = /^(?:--?\w[\w.-]*\s|["'])/

/** A line is one argument. It is split into words if it is the only line, or begins with an option or a quote. */
export function argumentsOf(lines: readonly string[]): string[] {
  return lines.flatMap((line) => (isSplit(line, lines.length) ? wordsOf(line) : line))
}

/** The lines that `argumentsOf` reads as these arguments. */
export function argumentLines(args: readonly string[]): string[] {
  return args.map((each) => {
    const changesIfSplit = /\s/.test(each) || quotedStart.test(each)
    const needsQuotes = each === '' || each !== each.trim() || (isSplit(each, args.length) && changesIfSplit)
    return needsQuotes ? quoted(each) : each
  })
}

const isSplit = (line: string, lineCount: number): boolean => lineCount === 1 || severalWords.test(line)

function wordsOf(line: string): string[] {
  return (line.match(wordPattern) ?? []).map((word) => {
    const [, name = '', value] = quotedStart.exec(word) ?? []
    if (value === undefined) return word
    if (wholeQuoted.test(value)) return name + unquoted(value)
    throw new Error('Arguments: a quote must be closed, and followed by a space. To paste JSON, choose JSON above.')
  })
}

/** The value of a variable, without the quotes around all of it. */
export function unquoted(value: string): string {
  const mark = value.charAt(0)
  return wholeQuoted.test(value) ? value.slice(1, -1).replaceAll(mark + mark, mark) : value
}

/** The text that `unquoted` reads as this value. */
export function valueText(value: string): string {
  return wholeQuoted.test(value) || value !== value.trim() ? quoted(value) : value
}

function quoted(text: string): string {
  return text.includes('"') ? `'${text.replaceAll("'", "''")}'` : `"${text}"`
}
