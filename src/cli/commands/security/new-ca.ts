/** `secret rotate --new-ca`: replaces the CA that a cluster from `quorate create` stores. */
import { X509Certificate } from 'node:crypto'
import type { ApiClient } from '../../../api/client/client.ts'
import { caFingerprint } from '../../../features/security/invitations/certificates.ts'
import { clientSetup } from '../../../features/security/invitations/operations.ts'
import { clusterAuthorityPrefix } from '../../../features/security/tls/chain.ts'
import { secretReplaceCa } from '../../../features/security/tls/operations.ts'
import { formatLink, parseLink, type ClusterLink } from '../../../model/cluster/cluster-link.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { pause } from '../../../std/pause.ts'
import { say, warn, type Terminal } from '../../printers/terminal.ts'
import { SavedLogins } from '../../saved-logins.ts'
import { answers } from '../../sign-in-destination.ts'

/** A node needs about a second to replace its certificate and to notice the file. */
const switchMs = 30_000

/** The link with which clients connect. It is read first, so that nothing is rotated for a cluster without a CA. */
export async function setupWithOwnCa(client: ApiClient): Promise<ClusterLink> {
  const { ca, link } = await client.call(clientSetup, {})
  const parsed = parseLink(link)
  if (parsed !== null && ca !== null && new X509Certificate(ca).subject.startsWith(`CN=${clusterAuthorityPrefix}`))
    return parsed
  throw new OperatingError(
    'not-configured',
    '--new-ca is for a cluster from "quorate create"; for one from "quorate init", run: quorate init DIR --renew --new-ca',
  )
}

export async function replaceCa(terminal: Terminal, client: ApiClient, link: ClusterLink): Promise<void> {
  const { self, env } = terminal
  const { ca } = await client.call(secretReplaceCa, {})
  // The new CA came over the connection that this login trusts.
  const store = SavedLogins.of(env)
  await store?.update(client.url, (login) => (login?.caFile === undefined ? login : { ...login, ...store.saveCa(ca) }))
  const endMs = performance.now() + switchMs
  while (!(await answers(terminal, { urls: [client.url], ca })) && performance.now() < endMs)
    await pause(200, { signal: terminal.interrupted })
  if (performance.now() >= endMs) warn(terminal, `${client.url} does not have a new certificate yet; see its log`)
  const caFile = store?.saveCa(ca).caFile
  say(
    terminal,
    [
      'the cluster has a new CA, and its nodes replace their certificates; clients fail until they trust it',
      `give ${caFile ?? 'the CA from GET /v1/client-setup'} to programs that name a CA file, and replace open invitations`,
      `each user must run this, and restart their MCP clients:`,
      `  quorate key print | quorate connect ${formatLink({ ...link, pin: caFingerprint(ca) })} --force --key-file -`,
      `to check the nodes: ${self} status`,
    ].join('\n'),
  )
}
