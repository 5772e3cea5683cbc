/** The dialog that registers a server. */
import type { VNode } from 'preact'
import { useRef, useState } from 'preact/hooks'
import { defaultVolume, isCommand, leavesStateOpen } from '../../../model/server/server-defaults.ts'
import { call } from '../../client/api.ts'
import { useAction } from '../../client/query.ts'
import { link, rememberPage } from '../../client/router.ts'
import { Dialog, DialogButton, Field, Segments, toast, type FormValues } from '../../components/forms.tsx'
import { ErrorNotice } from '../../components/status.tsx'
import { printJson } from '../../core/json.ts'
import { pastedEntry } from '../../core/server-entry.ts'
import { ServerFields, UploadNotices, useServerForm } from './form.tsx'
import { FileFields, useFileForm } from './from-file.tsx'

export function AddServer(): VNode {
  return (
    <DialogButton needs="server.add" label="Add server" variant="primary">
      <AddDialog />
    </DialogButton>
  )
}

function AddDialog(): VNode {
  const [kind, setKind] = useState('HTTP')
  const [isStdio, setStdio] = useState(false)
  const [name, setName] = useState('')
  const [data, setData] = useState('personal')
  const [json, setJson] = useState('')
  const form = useServerForm({}, isStdio)
  const fromFile = useFileForm()
  const switching = useAction({ refresh: false })
  /** The view that has input which the other one lacks. */
  const newer = useRef<'form' | 'json' | null>(null)
  const isRead = kind === 'JSON' || kind === 'File'
  const asks = isRead || (isStdio && !form.fields.volume && !form.fields.isolation)
  const showForm = (wantsStdio: boolean): void => {
    const pasted = newer.current === 'json' ? pastedEntry(json) : null
    if (pasted !== null) {
      form.reset(pasted.entry)
      setName(name || pasted.name)
      newer.current = null
    }
    const showsStdio = pasted === null ? wantsStdio : isCommand(pasted.entry)
    setStdio(showsStdio)
    setKind(showsStdio ? 'stdio' : 'HTTP')
  }
  const show = async (next: string): Promise<void> => {
    fromFile.change()
    if (next === 'HTTP' || next === 'stdio') return showForm(next === 'stdio')
    if (next === 'JSON' && newer.current === 'form') {
      const { entry, isWarned } = await form.read()
      if (isWarned) return
      setJson(printJson(entry))
      newer.current = null
    }
    setKind(next)
  }
  const enterJson = (text: string): void => {
    fromFile.change()
    setJson(text)
    newer.current = 'json'
  }
  const submit = async (values: FormValues): Promise<'stay' | undefined> => {
    const isOnPage = rememberPage()
    const given = isRead
      ? await fromFile.read(values)
      : await form.read().then(({ entry, isWarned }) => (isWarned ? null : { entry, name: name.trim() }))
    if (given === null) return 'stay'
    const answer = asks ? data : undefined
    const keys = answer === 'team' && leavesStateOpen(given.entry) ? { volume: defaultVolume([given.entry]) } : {}
    const state = answer === 'none' ? 'stateless' : 'unknown'
    const added = await call('server.add', { ...given.entry, ...keys, name: given.name, state })
    toast.value = ['Server added', ...added.hostNotes].join('; ')
    if (isOnPage()) location.assign(link('servers', added.name))
    return undefined
  }
  const question = asks && (
    <Field label="Whose data does the command keep?" hint="Data in a database or behind an API does not count.">
      <select value={data} onChange={({ currentTarget }) => setData(currentTarget.value)}>
        <option value="personal">Each person’s: a process and a volume for each user</option>
        <option value="team">The team’s: one process and one volume</option>
        <option value="none">No data: all users share its process</option>
      </select>
    </Field>
  )
  return (
    <Dialog
      title="Add server"
      label={(isRead ? fromFile.reading : form.upload)?.warnings?.length ? 'Add anyway' : 'Add server'}
      isWide
      onSubmit={submit}
    >
      <Field label="Name" hint="Clients see its tools as name__tool.">
        <input
          name="name"
          value={name}
          onInput={({ currentTarget }) => setName(currentTarget.value)}
          required={!isRead}
          placeholder={isRead ? fromFile.reading?.name : undefined}
        />
      </Field>
      <Segments
        label="Kind of entry"
        options={['HTTP', 'stdio', 'JSON', 'File']}
        value={kind}
        onChange={(next) => switching.run(() => show(next))}
      />
      <ErrorNotice error={switching.error} />
      {isRead ? (
        <>
          <FileFields key={kind} form={fromFile} json={kind === 'JSON' ? json : undefined} onJson={enterJson} />
          {question}
        </>
      ) : (
        <div class="stack" onInput={() => (newer.current = 'form')}>
          <ServerFields form={form} isNew>
            {question}
          </ServerFields>
        </div>
      )}
      <UploadNotices form={form} />
    </Dialog>
  )
}
