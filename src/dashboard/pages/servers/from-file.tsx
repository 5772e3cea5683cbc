/**
 * The part of the add dialog that takes a pasted text or a file. The node reads it, and says which settings it needs.
 */
import type { VNode } from 'preact'
import { useRef, useState } from 'preact/hooks'
import type { serverRead } from '../../../features/servers/definition-files/operations.ts'
import { isZip, serverFileLengthMax } from '../../../model/server/upload.ts'
import type { View } from '../../../operations/operation.ts'
import { decodeText } from '../../../std/text/decode-text.ts'
import { call } from '../../client/api.ts'
import { Field, type FormValues } from '../../components/forms.tsx'
import { Notice } from '../../components/status.tsx'
import type { JsonObject } from '../../core/json.ts'

type Reading = View<typeof serverRead.output>
type Source = {
  readonly text: string
  readonly file?: string
  readonly upload?: string
  readonly warnings?: readonly string[]
}

export type FileForm = {
  readonly reading: Reading | null
  /** Forgets what the node has said about the earlier text or file. */
  change(file?: File): void
  /** Returns null if the user has yet to see the file's settings or warnings. */
  read(values: FormValues): Promise<{ name: string; entry: JsonObject } | null>
}

export function useFileForm(): FileForm {
  const [reading, setReading] = useState<Reading | null>(null)
  const chosen = useRef<{ readonly file: File; source?: Source } | null>(null)
  return {
    reading,
    change(file) {
      chosen.current = file ? { file } : null
      setReading(null)
    },
    async read(values) {
      const { current } = chosen
      const name = values['name']?.trim() || undefined
      const { warnings: uploaded = [], ...source }: Source = current
        ? (current.source ??= await sourceOf(current.file))
        : { text: values['json'] ?? '' }
      const inputs = (reading?.settings ?? []).flatMap(({ name: key, isList, isMissing, isSecret }, index) => {
        const typed = values[`setting${index}`] ?? ''
        const list = isList
          ? typed
              .split('\n')
              .map((line) => line.trim())
              .filter(Boolean)
          : [typed.trim()]
        // A secret that is left empty on purpose counts as an answer.
        return list.join('') !== '' || (isMissing && isSecret && values['omitsSecrets']) ? [[key, list] as const] : []
      })
      const answer = await call('server.read', { ...source, name, inputs: Object.fromEntries(inputs) })
      if (current !== chosen.current) return null
      const next = { ...answer, warnings: [...uploaded, ...answer.warnings] }
      const isUnseen = JSON.stringify(next.warnings) !== JSON.stringify(reading?.warnings ?? [])
      // The settings keep their first form, in which those without a value are missing.
      setReading({ ...next, settings: reading?.settings ?? next.settings })
      if (isUnseen || (reading === null && next.settings.length + next.notes.length > 0)) return null
      const missing = next.settings.filter(({ isMissing }) => isMissing).map((each) => each.name)
      if (next.entry === null) throw new Error(`The server needs ${missing.join(', ')}.`)
      const { name: own } = next.entry
      const chosenName = name ?? (next.name || own)
      if (typeof chosenName !== 'string') throw new Error('The entry has no name, so give it one.')
      return { name: chosenName, entry: next.entry }
    },
  }
}

async function sourceOf(file: File): Promise<Source> {
  if (isZip(new Uint8Array(await file.slice(0, 4).arrayBuffer()))) {
    const { digest, manifest, warnings } = await call('server.upload', { archive: file as never })
    if (manifest) return { text: manifest, file: 'manifest.json', upload: digest, warnings }
    throw new Error(`${file.name} has no manifest.json. For plain code, choose stdio and upload it as an archive.`)
  }
  const text = file.size <= 2 * serverFileLengthMax ? decodeText(new Uint8Array(await file.arrayBuffer())) : null
  if (text !== null && text.length <= serverFileLengthMax) return { text, file: file.name }
  throw new Error(`${file.name} is too large. Paste the server’s own part, or use quorate server add --file.`)
}

type FieldsProps = {
  form: FileForm
  /** The pasted text. Without it, the user chooses a file. */
  json?: string
  onJson: (text: string) => void
}

export function FileFields({ form, json, onJson }: FieldsProps): VNode {
  const { settings = [], notes = [], warnings = [] } = form.reading ?? {}
  return (
    <>
      {json !== undefined ? (
        <Field
          label="Entry"
          hint="A README’s mcpServers block, one entry, or a server.json. A command gets the same defaults as in quorate server add."
        >
          <textarea
            name="json"
            rows={10}
            required
            value={json}
            onInput={({ currentTarget }) => onJson(currentTarget.value)}
          />
        </Field>
      ) : (
        <Field
          label="File"
          hint="An .mcpb bundle, a server.json, a server.yaml of Docker’s MCP catalog, or a client’s file."
        >
          <input type="file" required onChange={({ currentTarget }) => form.change(currentTarget.files?.[0])} />
        </Field>
      )}
      {settings.map(({ name, description, isMissing, isSecret, isList, default: fallback }, index) => {
        const control = {
          name: `setting${index}`,
          required: isMissing && !isSecret,
          placeholder: fallback ?? undefined,
        }
        const hints = [description, isList && 'One per line.', isSecret && 'It may be ${credential:NAME}.']
        return (
          <Field
            key={name}
            label={name}
            note={isMissing ? undefined : 'optional'}
            hint={hints.filter(Boolean).join(' · ')}
          >
            {isList ? (
              <textarea {...control} />
            ) : isSecret ? (
              <input {...control} type="password" autocomplete="off" />
            ) : (
              <input {...control} />
            )}
          </Field>
        )
      })}
      {settings.some(({ isMissing, isSecret }) => isMissing && isSecret) && (
        <label>
          <input type="checkbox" name="omitsSecrets" /> Go without the secrets that I have left empty
        </label>
      )}
      {notes.map((note) => (
        <p key={note} class="muted">
          {note}
        </p>
      ))}
      {warnings.map((warning) => (
        <Notice key={warning} tone="warn">
          {warning}
        </Notice>
      ))}
    </>
  )
}
