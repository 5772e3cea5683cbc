/** The dialog that registers a server. */
import type { VNode } from 'preact'
import { useState } from 'preact/hooks'
import { defaultKeys, withoutOptOut } from '../../../model/server-defaults.ts'
import { call } from '../../client/api.ts'
import { link, rememberPage } from '../../client/router.ts'
import { identity } from '../../client/session.ts'
import { Dialog, DialogButton, Field, Segments, toast, type FormValues } from '../../components/forms.tsx'
import { parseEntry } from '../../core/server-entry.ts'
import { ServerFields, UploadNotices, useServerForm } from './form.tsx'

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
  const submit = async ({ name = '', json }: FormValues): Promise<'stay' | undefined> => {
    const isOnPage = rememberPage()
    const { entry, featureLevel, isWarned } =
      json === undefined
        ? await form.read()
        : { entry: parseEntry('The entry', json), ...(await call('cluster.status', {})), isWarned: false }
    if (isWarned) return 'stay'
    const defaults = defaultKeys(entry, { featureLevel, authentication: identity.value?.authentication === true })
    const added = await call('server.add', withoutOptOut({ ...entry, ...defaults, name: name.trim() }))
    toast.value = 'Server added'
    if (isOnPage()) location.assign(link('servers', added.name))
    return undefined
  }
  return (
    <Dialog
      title="Add server"
      label={form.upload?.warnings?.length ? 'Add anyway' : 'Add server'}
      isWide
      onSubmit={submit}
    >
      <Field label="Name" hint="Clients see its tools as name__tool.">
        <input name="name" required />
      </Field>
      <Segments label="Kind of entry" options={['HTTP', 'stdio', 'JSON']} value={kind} onChange={setKind} />
      {kind === 'JSON' ? (
        <Field
          label="Entry"
          hint="One mcpServers entry, with any of its keys. A command gets one replica unless it sets placement.replicas."
        >
          <textarea name="json" rows={10} required />
        </Field>
      ) : (
        <ServerFields form={form} isNew />
      )}
      <UploadNotices form={form} />
    </Dialog>
  )
}
