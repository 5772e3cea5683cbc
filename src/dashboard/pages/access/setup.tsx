/** What a user needs to get going: the steps for each client, and their own accounts at servers. */
import type { VNode } from 'preact'
import { useState } from 'preact/hooks'
import type { Output } from '../../client/operations.ts'
import { useQuery } from '../../client/query.ts'
import { identity, issuedKey, ownKeyName } from '../../client/session.ts'
import { CodeToCopy } from '../../components/copy.tsx'
import { Field } from '../../components/forms.tsx'
import { Card, Page } from '../../components/layout.tsx'
import { NewSecret } from '../../components/secret.tsx'
import { Loaded } from '../../components/status.tsx'
import { choiceEntries, choiceFlags, choiceUrl, clientSteps, type Choice } from '../../core/client-steps.ts'
import { Connections } from './connections.tsx'
import { Remedy, RotateKey } from './keys.tsx'
import { Offer } from './offer.tsx'

type Steps = Output<'client.setup'> & { choice: Choice; client: string }

export function SetupPage(): VNode {
  const { authentication } = identity.value ?? {}
  const setup = useQuery('client.setup', {})
  const offer = useQuery('offer.show', {})
  const [choice, setChoice] = useState<Choice>({ servers: [], groups: [], search: false })
  const [client, setClient] = useState('Claude Code')
  const connections = useQuery('connection.list', authentication ? {} : null).data?.connections ?? []
  const own = ownKeyName()
  const key = issuedKey.value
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
      <Loaded query={offer}>{(found) => <Offer {...found} choice={choice} onChange={setChoice} />}</Loaded>
      <Loaded query={setup}>
        {(found) => (
          <>
            <div class="card padded">
              <Field label="Client">
                <select value={client} onChange={({ currentTarget }) => setClient(currentTarget.value)}>
                  {Object.keys(clientSteps).map((each) => (
                    <option key={each}>{each}</option>
                  ))}
                </select>
              </Field>
            </div>
            <WithCommand {...found} choice={choice} client={client} />
            <ByHand {...found} choice={choice} client={client} />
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

function WithCommand({ link, urls: listed, ca, choice, client }: Steps): VNode {
  const { authentication } = identity.value ?? {}
  // Clients start at the first node, which should not be the same for everybody.
  const [first] = useState(() => Math.floor(Math.random() * listed.length))
  const urls = [...listed.slice(first), ...listed.slice(0, first)].join()
  const install = (part: Choice): string =>
    `quorate client install ${clientSteps[client]?.id} --url ${urls}${choiceFlags(part)}`
  const commands = !authentication
    ? choiceEntries(choice).map(install).join('\n')
    : `${ownKeyName() === undefined ? `quorate login --url ${urls}\n` : ''}quorate connect ${link}${choiceFlags(choice)}`
  return (
    <Card title="With the quorate command">
      <div class="stack padded">
        <CodeToCopy value={commands} />
        {ca !== null && (!authentication || ownKeyName() === undefined) && (
          <p>First download quorate-ca.pem below, and put its path into the variable QUORATE_CA_FILE.</p>
        )}
        {authentication && (
          <p>It signs you in and sets up every client on your machine, so that each survives the loss of a node.</p>
        )}
      </div>
    </Card>
  )
}

function ByHand({ urls: [base = ''], ca, offersOAuth, choice, client: name }: Steps): VNode {
  const { where = '', entry, signIn, caVariable } = clientSteps[name] ?? {}
  const { authentication, tools = [], groups = [] } = identity.value ?? {}
  const isHeld = tools.length === 0 && choice.servers.length + choice.groups.length === 0
  const [url = '', ...others] = choiceEntries(isHeld ? { ...choice, groups: groups.slice(0, 1) } : choice).map((part) =>
    choiceUrl(base, part),
  )
  return (
    <Card title="By hand">
      <div class="stack padded">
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
        <CodeToCopy label={where} value={entry?.(url) ?? ''} />
        {others.length > 0 && (
          <CodeToCopy label="Add an entry with another name for each of these" value={others.join('\n')} />
        )}
        {authentication && (
          <p>{offersOAuth ? signIn : 'Have it send your key in the header "Authorization: Bearer KEY".'}</p>
        )}
      </div>
    </Card>
  )
}
