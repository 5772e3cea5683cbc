/** What a user needs to get going: the steps for each client, and their own accounts at servers. */
import type { VNode } from 'preact'
import { useState } from 'preact/hooks'
import type { Output } from '../../client/operations.ts'
import { useQuery } from '../../client/query.ts'
import { identity, issuedKey, ownKeyName } from '../../client/session.ts'
import { Field } from '../../components/forms.tsx'
import { Card, Code, Page } from '../../components/layout.tsx'
import { NewSecret } from '../../components/secret.tsx'
import { Loaded } from '../../components/status.tsx'
import { clientSteps } from '../../core/client-steps.ts'
import { Connections } from './connections.tsx'
import { Remedy, RotateKey } from './keys.tsx'

export function SetupPage(): VNode {
  const { authentication } = identity.value ?? {}
  const setup = useQuery('client.setup', {})
  const connections = useQuery('connection.list', authentication ? {} : null).data?.connections ?? []
  const [own, key] = [ownKeyName(), issuedKey.value]
  const [rotated, setRotated] = useState<Output<'key.rotate'> | null>(null)
  const showRotated = (result: Output<'key.rotate'>): void => {
    issuedKey.value = result.key
    setRotated(result)
  }
  return (
    <Page
      title="Set up a client"
      summary="Connect your editor or agent to this cluster."
      actions={own !== undefined && <RotateKey name={own} label="Rotate my key" onDone={showRotated} />}
    >
      {key && <NewSecret title="Your key" secret={key} onDismiss={() => (issuedKey.value = null)} />}
      {rotated && <Remedy rotated={rotated} />}
      <Loaded query={setup}>
        {(found) => (
          <>
            <WithCommand {...found} />
            <ByHand {...found} />
          </>
        )}
      </Loaded>
      {connections.length > 0 && (
        <>
          <h2>Your accounts</h2>
          <Connections shown={connections} />
        </>
      )}
    </Page>
  )
}

function WithCommand({ link, urls }: Output<'client.setup'>): VNode {
  const { authentication } = identity.value ?? {}
  const commands = !authentication
    ? `quorate client install claude-code --url ${urls.join()}`
    : `${ownKeyName() === undefined ? `quorate login --url ${urls.join()}\n` : ''}quorate connect ${link}`
  return (
    <Card title="With the quorate command">
      <div class="stack padded">
        <Code value={commands} />
        {authentication && (
          <p>It signs you in and sets up every client on your machine, so that each survives the loss of a node.</p>
        )}
      </div>
    </Card>
  )
}

function ByHand({ urls: [base], ca, offersOAuth }: Output<'client.setup'>): VNode {
  const [name, setName] = useState('Claude Code')
  const { where = '', entry, signIn, caVariable } = clientSteps[name] ?? {}
  const { authentication, tools = [], groups = [] } = identity.value ?? {}
  const url = `${base}/mcp${tools.length === 0 && groups.length > 0 ? `/group/${groups[0]}` : ''}`
  return (
    <Card title="By hand">
      <div class="stack padded">
        <Field label="Client">
          <select value={name} onChange={({ currentTarget }) => setName(currentTarget.value)}>
            {Object.keys(clientSteps).map((each) => (
              <option key={each}>{each}</option>
            ))}
          </select>
        </Field>
        {ca !== null && (
          <p>
            The cluster has its own certificate authority. Download{' '}
            <a href={`data:application/x-pem-file,${encodeURIComponent(ca)}`} download="quorate-ca.pem">
              quorate-ca.pem
            </a>
            , and{' '}
            {caVariable ? `start ${name} with its path in ${caVariable}.` : "add it to the system's certificates."}
          </p>
        )}
        <Code label={where} value={entry?.(url)} />
        {authentication && (
          <p>{offersOAuth ? signIn : 'Have it send your key in the header "Authorization: Bearer KEY".'}</p>
        )}
      </div>
    </Card>
  )
}
