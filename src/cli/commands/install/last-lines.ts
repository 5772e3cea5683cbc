/**
 * Selects the lines of the service's journal that may say why the node has failed.
 *
 * The priority alone does not tell. A node marks its own warnings and errors, but whatever Node.js prints before the
 * node's log exists, such as a stack trace, has the default priority `info`.
 */
import { isObject } from '../../../std/is-object.ts'

const linesMax = 20
const framesMax = 3
/** Node.js quotes the line of code that has thrown, which is long in a bundle. */
const lineLengthMax = 1000
const warningPriority = 4

/** `journal` is the output of `journalctl --output=json`. A service that restarts repeats its lines, so each appears once. */
export function lastLinesIn(journal: string): string[] {
  const lines = new Set<string>()
  let frames = 0
  for (const entry of journal.split('\n').filter(Boolean).map(parseEntry)) {
    const isRoutine = entry.priority > warningPriority && (!entry.isOutput || entry.text.startsWith('{"'))
    if (isRoutine || entry.text.trim() === '') continue
    frames = /^\s+at /.test(entry.text) ? frames + 1 : 0
    if (frames <= framesMax) lines.add(entry.text.slice(0, lineLengthMax))
  }
  return [...lines].slice(-linesMax)
}

/** `isOutput`: the service has printed it, and not systemd. */
function parseEntry(line: string): { text: string; priority: number; isOutput: boolean } {
  const fields = parsedOrNull(line)
  const { MESSAGE: message, PRIORITY: priority, _TRANSPORT: transport } = isObject(fields) ? fields : {}
  // journalctl gives a text with control characters as a list of bytes.
  const text = Array.isArray(message) ? Buffer.from(message).toString() : message
  return { text: typeof text === 'string' ? text : '', priority: Number(priority), isOutput: transport === 'stdout' }
}

/** A line is incomplete if journalctl was stopped at its time limit. */
function parsedOrNull(line: string): unknown {
  try {
    return JSON.parse(line)
  } catch {
    return null
  }
}
