/** The fields of a server's entry, for the dialogs that add and edit one. */
import type { ComponentChildren, VNode } from 'preact'
import { useRef, useState } from 'preact/hooks'
import { isCommand as hasCommand } from '../../../model/server/server-defaults.ts'
import { programsOf, uploadLimits } from '../../../model/server/upload.ts'
import { call } from '../../client/api.ts'
import { Field } from '../../components/forms.tsx'
import { Notice } from '../../components/status.tsx'
import { formatBytes } from '../../core/format.ts'
import type { JsonObject } from '../../core/json.ts'
import { applies, entryOf, fieldsOf, type FieldName, type Fields } from '../../core/server-entry.ts'

type Upload = { readonly file: File; readonly digest?: string; readonly warnings?: readonly string[] }

export type ServerForm = {
  readonly before: JsonObject
  readonly isCommand: boolean
  readonly fields: Fields
  readonly upload: Upload | null
  readonly isUploading: boolean
  /** Changes whenever the user's input does. */
  readonly draft: string
  readonly isEdited: boolean
  set(name: FieldName, text: string): void
  choose(file: File | undefined): void
  /** Starts over from another entry. */
  reset(entry: JsonObject): void
  /** Uploads a chosen archive first. `isWarned`: that has brought warnings which the user has not seen yet. */
  read(): Promise<{ entry: JsonObject; isWarned: boolean }>
}

export function useServerForm(initial: JsonObject, isCommand: boolean): ServerForm {
  const [before, setBefore] = useState(initial)
  const [fields, setFields] = useState(() => fieldsOf(initial))
  const [upload, setUpload] = useState<Upload | null>(null)
  const [isUploading, setUploading] = useState(false)
  const choices = useRef(0)
  const chosen = applies('package.upload', fields, isCommand) ? upload : null
  return {
    before,
    isCommand,
    fields,
    upload: chosen,
    isUploading,
    draft: JSON.stringify([before, fields, choices.current]),
    isEdited: JSON.stringify(fields) !== JSON.stringify(fieldsOf(before)) || chosen !== null,
    set: (name, text) => setFields((last) => ({ ...last, [name]: text })),
    choose(file) {
      choices.current += 1
      setUpload(file ? { file } : null)
    },
    reset(entry) {
      setBefore(entry)
      setFields(fieldsOf(entry))
      setUpload(null)
    },
    async read() {
      // The user may have pasted an entry of one kind, and then chosen the other.
      const base = hasCommand(before) === isCommand ? before : {}
      const entryWith = (digest = fields['package.upload']): JsonObject =>
        entryOf(base, { ...fields, 'package.upload': digest }, { isCommand })
      const entry = entryWith(chosen?.digest)
      if (chosen === null || chosen.digest !== undefined) return { entry, isWarned: false }
      setUploading(true)
      const input = {
        archive: chosen.file as never,
        program: programsOf(entry),
        ...(fields['package.install'] === 'true' && { install: true }),
      }
      const { digest, warnings } = await call('server.upload', input).finally(() => setUploading(false))
      setUpload((last) => (last === chosen ? { ...chosen, digest, warnings } : last))
      return { entry: entryWith(digest), isWarned: warnings.length > 0 }
    },
  }
}

type Control = {
  readonly label: string
  readonly hint?: string
  readonly placeholder?: string
  readonly isRequired?: boolean
  readonly isList?: boolean
  /** By value. One without a text is not offered. */
  readonly options?: Readonly<Record<string, string | false>>
}

type FieldsProps = {
  form: ServerForm
  isNew: boolean
  /** Further fields of a command, above the advanced ones. */
  children?: ComponentChildren
}

/** With `isNew`, a field that is left empty gets the same default as in `quorate server add`. */
export function ServerFields({ form, isNew, children }: FieldsProps): VNode {
  const { before, fields, isCommand } = form
  const field = (name: FieldName, control: Control): VNode | null =>
    applies(name, fields, isCommand) ? <EntryField key={name} form={form} name={name} {...control} /> : null
  const replicas = field('placement.replicas', {
    label: 'Replicas',
    placeholder: isCommand && isNew ? 'default' : 'all',
    hint: `A number, or "all" for every eligible node.${isCommand ? ' Replicas do not share their state.' : ''}`,
  })
  const isolation = field('isolation', {
    label: 'Isolation',
    options: {
      '': 'Default',
      shared: `One ${isCommand ? 'process' : 'connection'} for everybody`,
      principal: 'One for each principal',
      session: 'One for each session',
    },
  })
  if (!isCommand)
    return (
      <>
        {field('api', { label: 'Service', options: { '': 'An MCP server', true: 'A plain HTTP API' } })}
        {!('endpoints' in before) &&
          field('url', {
            label: 'URL',
            isRequired: true,
            placeholder: fields.api ? 'https://git.example.org/api/v1' : 'https://mcp.example.org/mcp',
          })}
        {field('headers', { label: 'Headers', isList: true, hint: 'One per line, as Name: value.' })}
        {fields.api && (
          <Columns>
            {field('api.openapi', {
              label: 'OpenAPI document',
              placeholder: 'https://git.example.org/openapi.json',
              hint: 'Each operation becomes a tool. Without it, the tools are get, post, put, patch and delete.',
            })}
            {field('allow.tools', {
              label: 'Allowed tools',
              isList: true,
              placeholder: 'all',
              hint: 'One name or pattern per line, such as issue*.',
            })}
          </Columns>
        )}
        <Columns>{[replicas, isolation]}</Columns>
        <details>
          <summary>Certificates</summary>
          <Columns>
            {field('tls.cert', { label: 'Client certificate', hint: credentialHint })}
            {field('tls.key', { label: 'Private key', hint: credentialHint })}
            {field('tls.ca', { label: 'Private CA', hint: credentialHint })}
          </Columns>
        </details>
      </>
    )
  return (
    <>
      <Columns>
        {field('command', { label: 'Command', isRequired: true, hint: 'Needs registry.allowCommands on the nodes.' })}
        {field('package', {
          label: 'Code',
          hint: 'A package is kept with its version, and follows the server to any node.',
          options: {
            '': isNew ? 'Default: a package for npx and uvx' : !('package' in before) && 'Whatever each node has',
            true: 'Package: install npx or uvx once',
            upload: 'Package: upload an archive',
            false: (isNew || 'package' in before) && 'Whatever each node has',
          },
        })}
      </Columns>
      {fields.package === 'upload' && <ArchiveField form={form} />}
      {field('package.install', {
        label: 'Dependencies',
        hint: 'From uv.lock, a script’s metadata, requirements.txt or package-lock.json. Recommended for uv run.',
        options: {
          '': !fieldsOf(before)['package.install'] && 'Do not install them',
          true: 'Install them once, for all nodes',
          false: Boolean(fieldsOf(before)['package.install']) && 'Do not install them',
        },
      })}
      <Columns>
        {field('args', {
          label: 'Arguments',
          isList: true,
          hint: 'One per line, or all on one line with a shell’s quotes.',
        })}
        {field('env', { label: 'Environment', isList: true, hint: 'One per line, as NAME=value.' })}
      </Columns>
      {children}
      <details open={!isNew}>
        <summary>Advanced</summary>
        <Columns>
          {replicas}
          {isolation}
          {field('volume', {
            label: 'Volume',
            options: {
              '': isNew ? 'Default' : 'None: files stay on the node',
              true: 'Replicated: files follow the server',
            },
          })}
          {field('volume.per', {
            label: 'Whose files',
            hint: 'A shared volume means one replica and one process.',
            options: { '': 'Shared by all users', principal: 'Each user has their own' },
          })}
          {field('volume.home', {
            label: 'Volume location',
            options: {
              '': !before['volume'] && 'Home, unless the entry names it',
              true: 'The server’s home',
              false: 'Only at ${QUORATE_VOLUME}',
            },
          })}
          {field('volume.bytesMax', {
            label: 'Volume size limit',
            placeholder: fields['volume.per'] ? (before['volume'] ? '64MiB' : '1GiB') : '256MiB',
          })}
          {field('volume.totalBytesMax', { label: 'Limit for all users', placeholder: '8GiB' })}
          {field('volume.exclude', { label: 'Paths not to store', isList: true, placeholder: 'cache/**' })}
          {field('listen.port', {
            label: 'HTTP port',
            hint: 'If the command listens on a port instead of using stdio.',
          })}
          {field('listen.path', { label: 'HTTP path', placeholder: '/mcp' })}
        </Columns>
      </details>
      <details>
        <summary>Sandbox and network</summary>
        <Columns>
          {field('sandbox', {
            label: 'Sandbox',
            hint: 'Any setting here turns it on.',
            options: { '': !('sandbox' in before) && 'If the nodes require it', true: 'On', false: 'Off' },
          })}
          {field('sandbox.memory', { label: 'Memory limit', placeholder: '512MiB' })}
          {field('sandbox.network', {
            label: 'Network',
            options: { '': 'Only the allowed hosts', host: 'The node’s whole network' },
          })}
          {field('sandbox.allowHosts', { label: 'Allowed hosts', isList: true, placeholder: 'api.example.org' })}
          {field('sandbox.read', { label: 'Paths to read', isList: true, hint: pathsHint })}
          {field('sandbox.write', { label: 'Paths to write', isList: true, hint: pathsHint })}
          {((isNew && fields.package !== 'upload') ||
            fields.package === 'true' ||
            fields['package.install'] === 'true') &&
            field('package.installHosts', {
              label: 'Hosts for the install',
              isList: true,
              hint: 'Besides the registry. The server cannot reach them.',
            })}
        </Columns>
      </details>
    </>
  )
}

const credentialHint = 'The name of a stored credential with the PEM text.'
const pathsHint = 'One per line, within registry.allowPaths.'

const Columns = ({ children }: { children: ComponentChildren }): VNode => <div class="columns">{children}</div>

function EntryField({ form, name, ...control }: Control & { form: ServerForm; name: FieldName }): VNode {
  const { label, hint, placeholder, isRequired, isList, options } = control
  const value = form.fields[name]
  const onInput = ({ currentTarget }: { currentTarget: { value: string } }): void => form.set(name, currentTarget.value)
  const Input = isList ? 'textarea' : 'input'
  return (
    <Field label={label} hint={hint}>
      {options ? (
        <select value={value} onInput={onInput}>
          {Object.entries({ ...options, [value]: options[value] || value }).map(
            ([key, text]) =>
              text && (
                <option key={key} value={key}>
                  {text}
                </option>
              ),
          )}
        </select>
      ) : (
        <Input value={value} required={isRequired} placeholder={placeholder} onInput={onInput} />
      )}
    </Field>
  )
}

function ArchiveField({ form }: { form: ServerForm }): VNode {
  const current = form.fields['package.upload']
  const hint = `A zip, tar or tar.gz file with the code, up to ${formatBytes(uploadLimits.bytes)} unpacked. The command runs in a copy of it.`
  return (
    <Field label="Archive" note={current && `replaces ${current.slice(0, 12)}`} hint={hint}>
      <input
        type="file"
        accept=".zip,.tar,.gz,.tgz"
        required={!current && form.upload === null}
        onChange={({ currentTarget }) => form.choose(currentTarget.files?.[0])}
      />
    </Field>
  )
}

/** Belongs next to the submit button. */
export function UploadNotices({ form: { upload, isUploading } }: { form: ServerForm }): VNode {
  return (
    <>
      {isUploading && upload && <Notice tone="busy">Uploading and storing {formatBytes(upload.file.size)}…</Notice>}
      {upload?.warnings?.map((warning) => (
        <Notice key={warning} tone="warn">
          {upload.file.name}: {warning}
        </Notice>
      ))}
    </>
  )
}
