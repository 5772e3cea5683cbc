/** The dialogs that edit, scale and roll back a server. Each shows the node's plan before it changes anything. */
import type { ComponentChildren, VNode } from 'preact'
import { useState } from 'preact/hooks'
import { isCommand, withoutOptOut } from '../../../model/server/server-defaults.ts'
import { ApiError, call } from '../../client/api.ts'
import type { Output, ServerDetail } from '../../client/operations.ts'
import { useAction } from '../../client/query.ts'
import { Editor } from '../../components/editor.tsx'
import { Dialog, DialogButton, Field, Segments, toast } from '../../components/forms.tsx'
import { Facts } from '../../components/layout.tsx'
import { ManagedNotice } from '../../components/managed.tsx'
import { ErrorNotice, Notice } from '../../components/status.tsx'
import { Table } from '../../components/table.tsx'
import { printJson, type JsonObject } from '../../core/json.ts'
import { patchOf } from '../../core/merge-patch.ts'
import { parseEntry, replicasOf } from '../../core/server-entry.ts'
import { ServerFields, UploadNotices, useServerForm } from './form.tsx'

type Props = { server: ServerDetail }
type Conditions = { readonly dryRun?: boolean; readonly ifRevision?: number }
type Planned = Pick<Output<'server.update'>, 'plan' | 'warnings'>

/** The request would take these for its own parameters. */
const reservedKeys = ['name', 'dryRun', 'force', 'ifRevision', 'allowNamedHosts']

export function EditServer({ server }: Props): VNode {
  return (
    <DialogButton needs="server.update" label="Edit">
      <EditDialog server={server} />
    </DialogButton>
  )
}

function EditDialog({ server }: Props): VNode {
  const [before] = useState(server.definition ?? {})
  const [isStdio, setStdio] = useState(isCommand(before))
  const form = useServerForm(before, isStdio)
  /** Null while the form is shown. */
  const [text, setText] = useState<string | null>(null)
  const switching = useAction({ refresh: false })
  const edited = async (): Promise<JsonObject> =>
    text === null ? (await form.read()).entry : parseEntry('The definition', text)
  const switchView = async (): Promise<void> => {
    const entry = await edited()
    form.reset(entry)
    setStdio(isCommand(entry))
    setText(text === null ? printJson(entry) : null)
  }
  const patch = async (): Promise<JsonObject> => {
    const changes = patchOf(withoutOptOut(before), withoutOptOut(await edited()))
    const reserved = reservedKeys.find((key) => key in changes)
    if (reserved !== undefined) throw new Error(`"${reserved}" is not a key of a definition; remove it.`)
    if (Object.keys(changes).length === 0) throw new Error('Nothing has changed.')
    return changes
  }
  return (
    <ChangeDialog
      server={server}
      title={`Edit ${server.name}`}
      label="Apply"
      draft={text ?? form.draft}
      isEdited={form.isEdited || (text ?? printJson(form.before)) !== printJson(before)}
      send={async (conditions) =>
        call('server.update', { ...(await patch()), ...conditions, name: server.name, allowNamedHosts: true })
      }
    >
      <Segments
        label="View"
        options={['Form', 'JSON']}
        value={text === null ? 'Form' : 'JSON'}
        onChange={() => switching.run(switchView)}
      />
      <ErrorNotice error={switching.error} />
      {text === null ? (
        <ServerFields form={form} isNew={false} />
      ) : (
        <Editor label="Definition" value={text} onInput={setText} />
      )}
      <small>Only what you change is sent. A value that you leave as [redacted] keeps its secret.</small>
      <UploadNotices form={form} />
    </ChangeDialog>
  )
}

export function ScaleServer({ server }: Props): VNode {
  return (
    <DialogButton needs="server.update" label="Scale">
      <ScaleDialog server={server} />
    </DialogButton>
  )
}

function ScaleDialog({ server }: Props): VNode {
  const { name } = server
  const [count, setCount] = useState(String(server.desiredReplicas ?? 'all'))
  return (
    <ChangeDialog
      server={server}
      title={`Scale ${name}`}
      label="Apply"
      draft={count}
      send={(conditions) => call('server.update', { name, placement: { replicas: replicasOf(count) }, ...conditions })}
    >
      <Field
        label="Replicas"
        hint='A number, or "all" for one on every eligible node. Replicas do not share their state.'
      >
        <input required value={count} onInput={(event) => setCount(event.currentTarget.value)} />
      </Field>
    </ChangeDialog>
  )
}

export function RollBack({ server, version }: Props & { version: number }): VNode {
  const { name } = server
  return (
    <DialogButton needs="server.rollback" label="Roll back">
      <ChangeDialog
        server={server}
        title={`Roll back ${name} to version ${version}`}
        label="Roll back"
        send={(conditions) => call('server.rollback', { name, version, ...conditions })}
      >
        The replicas return to this definition. The server's data is not restored.
      </ChangeDialog>
    </DialogButton>
  )
}

type ChangeProps = Props & {
  title: string
  label: string
  /** What the user has entered. A preview is valid only for the draft that it was made from. */
  draft?: string
  isEdited?: boolean
  send: (conditions: Conditions) => Promise<Planned>
  children: ComponentChildren
}

function ChangeDialog({ server, title, label, draft, isEdited, send, children }: ChangeProps): VNode {
  const [ifRevision, setRevision] = useState(server.revision ?? undefined)
  const [preview, setPreview] = useState<(Planned & { draft?: string }) | null>(null)
  const shown = preview?.draft === draft ? preview : null
  const submit = async (): Promise<'stay' | undefined> => {
    try {
      const planned = await send({ ifRevision, dryRun: shown === null || undefined })
      if (shown === null) setPreview({ ...planned, draft })
      else toast.value = `Updating ${server.name}`
      return shown === null ? 'stay' : undefined
    } catch (cause) {
      if (!(cause instanceof ApiError) || cause.code !== 'revision-mismatch') throw cause
      setRevision(Number(cause.details.revision))
      setPreview(null)
      const message = `${server.name} was changed after you opened this dialog, so nothing was applied. Preview again to see what your change does to the current definition.`
      throw new Error(message, { cause })
    }
  }
  return (
    <Dialog
      title={title}
      label={shown ? label : 'Preview'}
      isWide
      isEdited={isEdited}
      submitsOnOpen={draft === undefined}
      onSubmit={submit}
    >
      <ManagedNotice kind="server" name={server.name} />
      {children}
      <div class="stack" aria-live="polite">
        {shown && <Plan {...shown} />}
      </div>
    </Dialog>
  )
}

const strategies = {
  none: 'No process restarts.',
  rolling: 'Each new process must be healthy before an old one stops.',
  'stop-first': 'The old process stops before the new one starts, so calls pause.',
  immediate: 'All replicas change at once, with no health check and no automatic rollback.',
}

function Plan({ plan, warnings }: Planned): VNode | null {
  if (plan === undefined) return null
  const { changes, strategy, start, replace, stop, users, problem } = plan
  const cell = (value: unknown): VNode =>
    value === null ? <span class="muted">not set</span> : <code class="wrap">{JSON.stringify(value)}</code>
  return (
    <>
      <section class="card" aria-label="Preview">
        <Table
          wraps
          rows={changes}
          keyOf={({ key }) => key}
          empty={<p class="padded">The definition stays the same.</p>}
          columns={{
            Key: ({ key }) => <code>{key}</code>,
            From: ({ from }) => cell(from),
            To: ({ from, to }) =>
              JSON.stringify(from) === JSON.stringify(to) ? <span class="muted">another masked value</span> : cell(to),
          }}
        />
        <footer>
          <Facts
            facts={{
              Rollout: strategies[strategy],
              'Starts on': start.join(', '),
              'Replaced on': replace.join(', '),
              'Stops on': stop.join(', '),
              'Users who get a new process': String(users ?? ''),
            }}
          />
        </footer>
      </section>
      {problem !== null && <Notice tone="bad">No node could run this version: {problem}</Notice>}
      {warnings.map((warning) => (
        <Notice key={warning} tone="warn">
          {warning}
        </Notice>
      ))}
    </>
  )
}
