/** The key-value store. Every change is conditional on the revision that the user saw. */
import type { VNode } from 'preact'
import { useState } from 'preact/hooks'
import { ApiError, call } from '../../client/api.ts'
import type { Output } from '../../client/operations.ts'
import { useDebounced, useQuery } from '../../client/query.ts'
import { route } from '../../client/router.ts'
import { Editor } from '../../components/editor.tsx'
import { Dialog, DialogButton, Field, toast, type FormValues } from '../../components/forms.tsx'
import { Card, Code, Page } from '../../components/layout.tsx'
import { Empty, Loaded } from '../../components/status.tsx'
import { actionsColumn, CursorPager, pageSize, SearchFilter, Table } from '../../components/table.tsx'
import { parseField, printJson } from '../../core/json.ts'

type Entry = Output<'kv.list'>['entries'][number]

const inlineLength = 80

export function KvPage(): VNode {
  const { prefix = '', after } = route.value.parameters
  const query = useQuery('kv.list', { prefix: useDebounced(prefix), after, limit: pageSize, consistency: 'stale' })
  const add = (
    <DialogButton needs="kv.put" label="Add entry" variant="primary">
      <EntryDialog />
    </DialogButton>
  )
  return (
    <Page title="Key-value data" summary="JSON values that are replicated to every node." actions={add}>
      <Card title="Entries" actions={<SearchFilter name="prefix" label="Key prefix" />}>
        <Loaded query={query}>
          {({ entries }) => (
            <Table
              rows={entries}
              keyOf={({ key }) => key}
              empty={<Empty title={prefix ? 'No key has this prefix' : 'No entries'} />}
              numeric={['Revision']}
              columns={{
                Key: ({ key }) => <strong class="wrap">{key}</strong>,
                Value: ({ value }) => <Value value={value} />,
                Revision: ({ revision }) => revision,
                ...actionsColumn<Entry>(['kv.put', 'kv.delete'], (entry) => (
                  <>
                    <DialogButton needs="kv.put" label="Edit">
                      <EntryDialog entry={entry} />
                    </DialogButton>
                    <DialogButton needs="kv.delete" label="Delete" variant="danger">
                      <DeleteDialog entry={entry} />
                    </DialogButton>
                  </>
                )),
              }}
            />
          )}
        </Loaded>
        <CursorPager next={query.data?.next} />
      </Card>
    </Page>
  )
}

function Value({ value }: { value: unknown }): VNode {
  const [isOpen, setOpen] = useState(false)
  const text = JSON.stringify(value)
  if (text.length <= inlineLength) return <code class="wrap">{text}</code>
  return (
    <details onToggle={(event) => setOpen(event.currentTarget.open)}>
      <summary>
        <code class="wrap">{text.slice(0, inlineLength)}…</code>
      </summary>
      {isOpen && <Code value={printJson(value)} />}
    </details>
  )
}

function EntryDialog({ entry }: { entry?: Entry }): VNode {
  const [before] = useState(entry ? printJson(entry.value) : '')
  const [text, setText] = useState(before)
  const [ifRevision, setRevision] = useState(entry?.revision ?? 0)
  const [isOverwrite, setOverwrite] = useState(false)
  const save = async ({ key = entry?.key ?? '' }: FormValues): Promise<void> => {
    const value = JSON.stringify(parseField('The value', text))
    await call('kv.put', { key, value, ifRevision }).catch((cause: unknown) => {
      if (!isMismatch(cause)) throw cause
      if (entry === undefined) throw new Error('This key already exists. Edit it, or choose another key.', { cause })
      setRevision(Number(cause.details.revision))
      setOverwrite(true)
      throw new Error('The entry was changed after you opened it, so nothing was saved.', { cause })
    })
    toast.value = 'Entry saved'
  }
  return (
    <Dialog
      title={entry ? `Edit ${entry.key}` : 'Add entry'}
      label={isOverwrite ? 'Overwrite' : 'Save'}
      variant={isOverwrite ? 'danger' : 'primary'}
      isWide
      isEdited={text !== before}
      onSubmit={save}
    >
      {entry === undefined && (
        <Field label="Key">
          <input name="key" required />
        </Field>
      )}
      <Editor label="Value" hint="JSON. Put text in double quotes." value={text} onInput={setText} />
      {isOverwrite && <Code label="Current value" value={printJson(entry?.value)} />}
    </Dialog>
  )
}

function DeleteDialog({ entry }: { entry: Entry }): VNode {
  const [{ key, revision }] = useState(entry)
  const remove = async (): Promise<void> => {
    await call('kv.delete', { key, ifRevision: revision }).catch((cause: unknown) => {
      throw isMismatch(cause) ? new Error('The entry was changed meanwhile, so it was not deleted.', { cause }) : cause
    })
    toast.value = 'Entry deleted'
  }
  return (
    <Dialog title={`Delete ${key}`} label="Delete" variant="danger" onSubmit={remove}>
      The entry is deleted on all nodes. This cannot be undone.
    </Dialog>
  )
}

function isMismatch(error: unknown): error is ApiError {
  return error instanceof ApiError && error.code === 'revision-mismatch'
}
