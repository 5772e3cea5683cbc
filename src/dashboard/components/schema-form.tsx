/** A form generated from a JSON Schema, with a JSON editor for what a form cannot express. */
import type { ComponentChildren, VNode } from 'preact'
import { useMemo, useState } from 'preact/hooks'
import { sameValue } from '../../std/same-value.ts'
import { isObject, listOf, parseField, parseJson, printJson, stringOf, tryParseJson } from '../core/json.ts'
import {
  entriesOf,
  fieldsOf,
  isFilled,
  isList,
  plainFieldsOf,
  startingEntries,
  valueOf,
  type Entries,
  type SchemaField,
} from '../core/schema-fields.ts'
import { useAction } from '../client/query.ts'
import { rememberPage } from '../client/router.ts'
import { Field, Form, Segments, toast } from './forms.tsx'
import { ErrorNotice, Notice } from './status.tsx'

type SchemaFormProps = {
  schema: unknown
  /** Opens the JSON editor with this text. */
  initialJson?: string
  /** See `plainFieldsOf`. */
  isPlain?: boolean
  submitLabel: string
  onSubmit: (value: unknown) => Promise<void>
  /** Shown beside the submit button while the request is in flight. */
  whileBusy?: ComponentChildren
}

export function SchemaForm({ schema, initialJson, isPlain, submitLabel, onSubmit, whileBusy }: SchemaFormProps): VNode {
  const fields = useMemo(() => (isPlain ? plainFieldsOf(schema) : fieldsOf(schema)), [schema])
  const [entries, setEntries] = useState(() => startingEntries(fields))
  const [editor, setEditor] = useState(initialJson === undefined ? 'Form' : 'JSON')
  // A JSON draft survives a look at the form, until the form is edited.
  const [json, setJson] = useState(initialJson ?? null)
  const action = useAction({ refresh: false })
  const value = (): unknown => (editor === 'Form' ? valueOf(fields, entries) : parseField('The input', json ?? ''))
  const draft = json === null ? undefined : tryParseJson(json)
  const switchEditor = async (next: string): Promise<void> => {
    if (next === 'JSON') setJson(json ?? printJson(value()))
    else if (isObject(draft)) setEntries(entriesOf(fields, draft))
    setEditor(next)
  }
  const enter = (id: string, text: string): void => {
    setEntries((last) => ({ ...last, [id]: text }))
    setJson(null)
  }
  const submit = async (): Promise<void> => {
    const isOnPage = rememberPage()
    await onSubmit(value()).catch((error: Error) => {
      if (!isOnPage()) toast.value = `${submitLabel}: ${error.message}`
      throw error
    })
  }
  return (
    <Form onSubmit={() => action.run(submit)}>
      <Segments
        label="Editor"
        options={['Form', 'JSON']}
        value={editor}
        onChange={(next) => action.run(() => switchEditor(next))}
      />
      {editor === 'Form' && json !== null && !showsAll(fields, entries, draft) && (
        <Notice tone="warn">
          The form cannot show all of your JSON. If you edit or submit it, the rest is left out.
        </Notice>
      )}
      {editor === 'Form' ? (
        <Fields fields={fields} entries={entries} isNeeded onEnter={enter} />
      ) : (
        <Field label="JSON input">
          <textarea rows={10} value={json ?? ''} onInput={(event) => setJson(event.currentTarget.value)} />
        </Field>
      )}
      <ErrorNotice error={action.error} />
      <div class="row">
        <button class="primary" aria-disabled={action.isBusy}>
          {action.isBusy ? 'Working…' : submitLabel}
        </button>
        {action.isBusy && whileBusy}
      </div>
    </Form>
  )
}

function showsAll(fields: readonly SchemaField[], entries: Entries, draft: unknown): boolean {
  return isObject(draft) && sameValue(valueOf(fields, entries), draft)
}

type FieldsProps = {
  fields: readonly SchemaField[]
  entries: Entries
  /** False inside an optional object that is still empty. */
  isNeeded: boolean
  onEnter: (id: string, text: string) => void
}

export function Fields({ fields, entries, isNeeded, onEnter }: FieldsProps): VNode {
  if (fields.length === 0) return <p class="muted">No fields are declared.</p>
  const controls = fields.map((field) => {
    const { id, name, label = name, kind, type, schema } = field
    const required = isNeeded && field.isRequired && !isList(field)
    if (kind === 'choices') return <Choices key={id} field={field} entry={entries[id]} onEnter={onEnter} />
    if (kind === 'group')
      return (
        <fieldset key={id} class="stack">
          <legend>{label}</legend>
          <Fields
            fields={field.fields}
            entries={entries}
            isNeeded={required || isFilled(field, entries)}
            onEnter={onEnter}
          />
        </fieldset>
      )
    const note = [kind === 'lines' ? 'one per line' : type, kind === 'json' && 'JSON', required && 'required']
      .filter(Boolean)
      .join(' · ')
    const onInput = (event: Event): void => onEnter(id, (event.target as HTMLInputElement).value)
    const insert = field.skeleton !== '' && !entries[id] && (
      <button type="button" class="link" onClick={() => onEnter(id, field.skeleton)}>
        <small>Insert skeleton</small>
      </button>
    )
    return (
      <Field key={id} label={label} note={note} hint={stringOf(schema.description)} action={insert}>
        {controlOf(field, { required, value: entries[id] ?? '', onInput })}
      </Field>
    )
  })
  return <>{controls}</>
}

const show = (value: unknown): string => stringOf(value) || JSON.stringify(value)

function Choices({
  field,
  entry,
  onEnter,
}: {
  field: SchemaField
  entry?: string
  onEnter: FieldsProps['onEnter']
}): VNode {
  const { id, label, choices, schema } = field
  const chosen = new Set(listOf(entry ? parseJson(entry) : schema.default).map(printJson))
  const isChosen = (choice: unknown): boolean => chosen.has(printJson(choice))
  const toggle = (choice: unknown): void =>
    onEnter(id, JSON.stringify(choices.filter((each) => isChosen(each) !== (each === choice))))
  return (
    <fieldset class="field">
      <legend>{label}</legend>
      {choices.map((choice, index) => (
        <label key={index}>
          <input type="checkbox" checked={isChosen(choice)} onChange={() => toggle(choice)} /> {show(choice)}
        </label>
      ))}
      {schema.description !== undefined && <small>{stringOf(schema.description)}</small>}
    </fieldset>
  )
}

function controlOf(
  { kind, type, schema, choices, skeleton }: SchemaField,
  common: { required: boolean; value: string; onInput: (event: Event) => void },
): VNode {
  const placeholder = schema.default === undefined ? '' : `Default: ${show(schema.default)}`
  if (kind === 'choice')
    return (
      <select {...common}>
        <option value="">{placeholder || 'Not set'}</option>
        {choices.map((choice, index) => (
          <option key={index} value={JSON.stringify(choice)}>
            {show(choice)}
          </option>
        ))}
      </select>
    )
  if (kind !== 'number')
    return <textarea {...common} rows={2} placeholder={placeholder || skeleton.replaceAll(/\s+/g, ' ')} />
  const [min, max] = [schema.minimum, schema.maximum].map((bound) => (typeof bound === 'number' ? bound : undefined))
  return (
    <input
      {...common}
      type="number"
      step={type === 'integer' ? 1 : 'any'}
      min={min}
      max={max}
      placeholder={placeholder}
    />
  )
}
