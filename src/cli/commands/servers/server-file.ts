/** Reads the entry of one server from the file given to `server add --file` or `server update --file`. */
import { open, readFile, stat } from 'node:fs/promises'
import type { ServerFile } from '../../../config/server-files/read.ts'
import type { Setting } from '../../../config/server-files/settings.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { isZip } from '../../../model/server/upload.ts'
import { decodeText } from '../../../std/text/decode-text.ts'
import { argumentText } from '../../command.ts'
import { oneLine, say, warn, type Terminal } from '../../printers/terminal.ts'
import { askLine, canAsk } from '../../question.ts'
import { readSecret } from '../../secret-input.ts'

type Wanted = Omit<ServerFile, 'text'>

export async function entryFromFile(terminal: Terminal, wanted: Wanted): Promise<Record<string, unknown>> {
  const { file } = wanted
  if (await isBundleFile(file)) {
    const { manifestInZip } = await import('../../../features/servers/packages/upload/zip.ts')
    const text = await manifestInZip(file)
    if (text === null)
      throw new OperatingError(
        'bad-request',
        `${file} is a zip file without a manifest.json; for plain code, use --upload`,
      )
    return entryFromText(terminal, { ...wanted, file: 'manifest.json', text, isBundle: true })
  }
  const unreadable = (cause: unknown): never => {
    throw new OperatingError('bad-request', `cannot read ${file}`, { cause })
  }
  const text =
    file === '-' ? await argumentText(terminal, file) : await readFile(file).then(decodeText).catch(unreadable)
  if (text.startsWith('PK\x03\x04'))
    throw new OperatingError('bad-request', 'a bundle cannot come from a pipe; give its path')
  return entryFromText(terminal, { ...wanted, text })
}

export async function entryFromText(terminal: Terminal, given: ServerFile): Promise<Record<string, unknown>> {
  return (await readWithAnswers(terminal, given)).entry
}

type Answered = Pick<ServerFile, 'inputs'> & {
  readonly entry: Record<string, unknown>
  readonly settings: readonly Setting[]
}

/** On a terminal, it asks for the settings that the file needs. The `inputs` of the result include the answers. */
export async function readWithAnswers(terminal: Terminal, given: ServerFile): Promise<Answered> {
  const { readServerFile } = await import('../../../config/server-files/read.ts')
  let reading = readServerFile(given)
  const inputs = [...given.inputs]
  if (reading.entry === null && canAsk(terminal)) {
    for (const setting of reading.settings.filter(({ isMissing }) => isMissing))
      for (const value of await ask(terminal, setting)) inputs.push([setting.name, value])
    reading = readServerFile({ ...given, inputs })
  }
  if (reading.entry === null) throw reading.missing
  for (const note of reading.notes) say(terminal, oneLine(note))
  for (const warning of reading.warnings) warn(terminal, oneLine(warning))
  return { entry: reading.entry, settings: reading.settings, inputs }
}

async function ask(terminal: Terminal, { name, description, isSecret, isList }: Setting): Promise<string[]> {
  const prompt = oneLine(`${name}${description && ` (${description})`}`)
  if (isSecret) return [await readSecret(terminal, `${prompt}: `)]
  const values: string[] = []
  for (let value = await askLine(terminal, `${prompt}: `); value !== '';) {
    values.push(value)
    value = isList ? await askLine(terminal, 'another one, or Enter: ') : ''
  }
  return values
}

/** By its content, because a browser may save a bundle under any name. A pipe is left unread. */
export async function isBundleFile(file: string): Promise<boolean> {
  if (file === '-' || !(await stat(file).catch(() => null))?.isFile()) return false
  const handle = await open(file).catch(() => null)
  try {
    return handle !== null && isZip((await handle.read(Buffer.alloc(4), 0, 4, 0)).buffer)
  } finally {
    await handle?.close()
  }
}
