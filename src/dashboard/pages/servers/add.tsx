/** The dialog that registers a server. */
import type { VNode } from 'preact'
import { useState } from 'preact/hooks'
import { defaultVolume, leavesStateOpen } from '../../../model/server/server-defaults.ts'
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
    const { name = '', data } = values
    const isOnPage = rememberPage()
    const given = isRead
      ? await fromFile.read(values)
      : await form.read().then(({ entry, isWarned }) => (isWarned ? null : { entry, name: name.trim() }))
    if (given === null) return 'stay'
    const keys = data === 'team' && leavesStateOpen(given.entry) ? { volume: defaultVolume([given.entry]) } : {}
    const state = data === 'none' ? 'stateless' : 'unknown'
    const added = await call('server.add', { ...given.entry, ...keys, name: given.name, state })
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
        <Field label="Whose data does the command keep?" hint="Data in a database or behind an API does not count.">
          <select name="data">
            <option value="personal">Each person’s: a process and a volume for each user</option>
            <option value="team">The team’s: one process and one volume</option>
            <option value="none">No data: all users share its process</option>
          </select>
        </Field>
      )}
      <UploadNotices form={form} />
    </Dialog>
  )
}
