/** The dialog that registers a server. */
import type { VNode } from 'preact'
import { useState } from 'preact/hooks'
import { defaultKeys, defaultVolume } from '../../../model/server-defaults.ts'
import { ActionButton, Field, Segments, type FormValues } from '../../components/forms.tsx'
import { serverEntryOf } from '../../core/server-entry.ts'
import type { Input } from '../../client/operations.ts'
import { call } from '../../client/api.ts'
import { identity } from '../../client/session.ts'
import { link } from '../../client/router.ts'

const httpReplicasHint = 'A number, or "all" for one on every eligible node.'
const stdioReplicasHint =
  'One by default, because replicas do not share their state. A number, or "all" for every eligible node.'

const volumeHint =
  'The volume is the server’s home, unless an argument or a variable names ${QUORATE_VOLUME}. A server with a volume has one replica.'

async function entryOf({ name = '', ...fields }: FormValues): Promise<Input<'server.add'>> {
  const entry = serverEntryOf(fields)
  const { featureLevel } = await call('cluster.status', {})
  const defaults = defaultKeys(entry, { featureLevel, authentication: identity.value?.authentication === true })
  const volume = fields['volume'] && { volume: defaultVolume([entry], featureLevel) }
  return { ...entry, ...defaults, ...volume, name: name.trim() }
}

export function AddServer(): VNode {
  const [kind, setKind] = useState('HTTP')
  return (
    <ActionButton
      operation="server.add"
      label="Add server"
      variant="primary"
      done="Server added"
      input={entryOf}
      onDone={({ name }) => location.assign(link('servers', name))}
    >
      <Field label="Name" hint="Clients see its tools as name__tool.">
        <input name="name" required />
      </Field>
      <Segments label="Kind of entry" options={['HTTP', 'stdio', 'JSON']} value={kind} onChange={setKind} />
      {kind === 'HTTP' && (
        <>
          <Field label="URL">
            <input name="url" required placeholder="https://mcp.example.org/mcp" />
          </Field>
          <Field label="Headers" note="optional" hint="One per line, as Name: value.">
            <textarea name="headers" />
          </Field>
        </>
      )}
      {kind === 'stdio' && (
        <>
          <Field
            label="Command"
            hint="Runs only on nodes that set registry.allowCommands. With authentication, each principal gets its own process unless the server has a volume."
          >
            <input name="command" required />
          </Field>
          <Field label="Arguments" note="optional" hint="One per line, without quotes.">
            <textarea name="args" />
          </Field>
          <Field label="Environment" note="optional" hint="One per line, as NAME=value.">
            <textarea name="env" />
          </Field>
          <Field label="Volume" note="optional" hint={volumeHint}>
            <select name="volume">
              <option value="">None: files stay on the node</option>
              <option value="true">Replicated: files follow the server</option>
            </select>
          </Field>
        </>
      )}
      {kind === 'JSON' ? (
        <Field
          label="Entry"
          hint="One mcpServers entry, with any of its keys. A command gets one replica unless it sets placement.replicas."
        >
          <textarea name="json" rows={10} required />
        </Field>
      ) : (
        <Field label="Replicas" note="optional" hint={kind === 'stdio' ? stdioReplicasHint : httpReplicasHint}>
          <input name="replicas" placeholder={kind === 'stdio' ? '1' : 'all'} />
        </Field>
      )}
    </ActionButton>
  )
}
