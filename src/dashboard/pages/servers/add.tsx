/** The dialog that registers a server. */
import type { VNode } from 'preact'
import { useState } from 'preact/hooks'
import { isCommand, userVolumeKeys, type StateAnswer } from '../../../model/server/server-defaults.ts'
import { call } from '../../client/api.ts'
import { link, rememberPage } from '../../client/router.ts'
import { Dialog, DialogButton, Field, Segments, toast, type FormValues } from '../../components/forms.tsx'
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
  const form = useServerForm({}, kind === 'stdio')
  const fromFile = useFileForm()
  const isRead = kind === 'JSON' || kind === 'File'
  const asks = isRead || (kind === 'stdio' && !form.fields.volume && !form.fields.isolation)
  const submit = async (values: FormValues): Promise<'stay' | undefined> => {
    const { name = '', state = 'unknown' } = values
    const isOnPage = rememberPage()
    const given = isRead
      ? await fromFile.read(values)
      : await form.read().then(({ entry, isWarned }) => (isWarned ? null : { entry, name: name.trim() }))
    if (given === null) return 'stay'
    const hasFiles = state === 'files'
    const keys = hasFiles && isCommand(given.entry) ? userVolumeKeys(given.entry) : {}
    const answer = hasFiles ? 'unknown' : (state as StateAnswer)
    const added = await call('server.add', { ...given.entry, ...keys, name: given.name, state: answer })
    toast.value = ['Server added', ...added.hostNotes].join('; ')
    if (isOnPage()) location.assign(link('servers', added.name))
    return undefined
  }
  return (
    <Dialog
      title="Add server"
      label={(isRead ? fromFile.reading : form.upload)?.warnings?.length ? 'Add anyway' : 'Add server'}
      isWide
      onSubmit={submit}
    >
      <Field label="Name" hint="Clients see its tools as name__tool.">
        <input name="name" required={!isRead} placeholder={isRead ? fromFile.reading?.name : undefined} />
      </Field>
      <Segments
        label="Kind of entry"
        options={['HTTP', 'stdio', 'JSON', 'File']}
        value={kind}
        onChange={(next) => {
          fromFile.change()
          setKind(next)
        }}
      />
      {isRead ? (
        <FileFields key={kind} form={fromFile} isPasted={kind === 'JSON'} />
      ) : (
        <ServerFields form={form} isNew />
      )}
      {asks && (
        <Field
          label="Does the command remember anything between calls?"
          hint="Notes or an open page are examples. Data in a database or behind an API is not."
        >
          <select name="state">
            <option value="unknown">Not sure: keep users apart, and tell them when their process was replaced</option>
            <option value="stateless">No: all users share one process</option>
            <option value="stateful">Yes: one process for each user, whose next call fails if it was replaced</option>
            <option value="files">Yes, in files: each user gets a volume, which follows them to any node</option>
          </select>
        </Field>
      )}
      <UploadNotices form={form} />
    </Dialog>
  )
}
