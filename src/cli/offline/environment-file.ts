/** Reads the file of a unit's `EnvironmentFile=` by the rules of systemd.exec(5), which differ from those of dotenv. */
import { configBytesMax } from '../../config/files.ts'
import type { Environment } from '../../config/variables.ts'
import { describeError, OperatingError } from '../../model/operating-error.ts'
import { readInput } from './input.ts'

/** A value is any number of quoted parts, and then plain text to the end of the line. Quotes in that text are kept. */
const quotedPart = /[ \t]*(?:'([^']*)'?|"((?:[^"\\]|\\[^])*)"?)/gy
const statements = new RegExp(
  String.raw`[ \t]*(?:[#;][^\r\n]*|(?<name>[^=\r\n]*?)[ \t]*=(?<quoted>(?:${quotedPart.source})*)[ \t]*(?<plain>(?:[^\\\r\n]|\\[^])*)|[^\r\n]*)[\r\n]?`,
  'g',
)

/** None if the file does not exist. Any other fault is an error, because a variable may name the node's data or secret. */
export async function variablesIn(environmentFile: string): Promise<Environment> {
  const bytes = await readInput(environmentFile, configBytesMax).catch((cause: unknown) => {
    if ((cause as NodeJS.ErrnoException).code === 'ENOENT') return null
    throw new OperatingError(
      'bad-config',
      `cannot read the node's environment file ${environmentFile}: ${describeError(cause)}; use sudo, or correct that file`,
    )
  })
  return bytes === null ? {} : parseEnvironmentFile(bytes.toString())
}

/** As systemd does, it skips a line that is not an assignment to a valid name. */
export function parseEnvironmentFile(text: string): Environment {
  const entries = Array.from(text.matchAll(statements), ({ groups }) => {
    const { name = '', quoted = '', plain = '' } = groups ?? {}
    return [name, unquoted(quoted) + unescaped(plain)] as const
  })
  return Object.fromEntries(entries.filter(([name]) => /^[A-Za-z_]\w*$/.test(name)))
}

function unquoted(parts: string): string {
  return parts.replaceAll(
    quotedPart,
    (_, single: string | undefined, double: string) => single ?? double.replaceAll(/\\(?:\n|(["\\`$]))/g, '$1'),
  )
}

/** White space at the end is dropped, unless it is escaped. */
function unescaped(plain: string): string {
  return plain.replaceAll(/\\(?:[\r\n]|([^]))|[ \t]+$/g, '$1')
}
