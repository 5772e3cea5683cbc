/** The dialog in which a person gives a waiting step its data. The form comes from the step's schema. */
import type { ComponentChildren, VNode } from 'preact'
import { useState } from 'preact/hooks'
import { objectOf, parseField, printJson } from '../core/json.ts'
import {
  entriesOf,
  plainFieldsOf,
  startingEntries,
  valueOf,
  withoutFallbacks,
  type SchemaField,
} from '../core/schema-fields.ts'
import { useAction } from '../client/query.ts'
import { Dialog, Field, type FormValues } from './forms.tsx'
import { Code } from './layout.tsx'
import { Fields } from './schema-form.tsx'
import { ErrorNotice } from './status.tsx'
import { LinkedText } from './linked-text.tsx'

type DataDialogProps = {
  label: string
  subject: string
  message?: string
  schema: unknown
  prefill?: unknown
  onSubmit: (data: unknown, values: FormValues) => Promise<void>
  /** Further fields. */
  children?: ComponentChildren
}

/** Data that is not an object with declared members is entered in one field. */
function formOf(schema: unknown, prefill: unknown): { fields: SchemaField[]; given: unknown; isSingle: boolean } {
  const fields = withoutFallbacks(plainFieldsOf(schema, prefill), prefill)
  if (fields.length > 0 || schema === undefined) return { fields, given: prefill, isSingle: false }
  const { $defs, definitions } = objectOf(schema)
  const given = { Data: prefill }
  const single = plainFieldsOf({ $defs, definitions, properties: { Data: schema } }, given)
  return { fields: withoutFallbacks(single, given), given, isSingle: true }
}

export function DataDialog({ label, subject, message, schema, prefill, onSubmit, children }: DataDialogProps): VNode {
  // A refresh of the page must not replace what the person has typed.
  const [{ fields, given, isSingle }] = useState(() => formOf(schema, prefill))
  const [initial] = useState(() => ({ ...startingEntries(fields), ...entriesOf(fields, given) }))
  const [entries, setEntries] = useState(initial)
  const [json, setJson] = useState<string | null>(null)
  const switching = useAction({ refresh: false })
  function data(): unknown {
    if (json !== null) return json === '' ? undefined : parseField('The data', json)
    if (fields.length === 0) return undefined
    return isSingle ? valueOf(fields, entries).Data : valueOf(fields, entries)
  }
  const editJson = async (): Promise<void> => setJson(data() === undefined ? '' : printJson(data()))
  const enter = (id: string, text: string): void => setEntries((last) => ({ ...last, [id]: text }))
  const showsSchema = json !== null || (isSingle && fields[0]?.kind === 'json')
  return (
    <Dialog
      title={`${label} ${subject}`}
      label={label}
      isEdited={entries !== initial || Boolean(json)}
      onSubmit={async (values) => onSubmit(data(), values)}
    >
      {message && (
        <p class="lines">
          <LinkedText text={message} />
        </p>
      )}
      {json === null && fields.length > 0 && <Fields fields={fields} entries={entries} isNeeded onEnter={enter} />}
      {json !== null && (
        <Field label="Data" note="JSON" hint="Later steps can read it.">
          <textarea rows={10} value={json} onInput={(event) => setJson(event.currentTarget.value)} />
        </Field>
      )}
      {showsSchema && <Code label="Schema" value={schema} />}
      {children}
      {!showsSchema && (
        <div>
          <button type="button" class="link" onClick={() => switching.run(editJson)}>
            <small>{fields.length === 0 ? 'Add data' : 'Edit as JSON'}</small>
          </button>
        </div>
      )}
      <ErrorNotice error={switching.error} />
    </Dialog>
  )
}
