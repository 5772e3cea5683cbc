/** `secret rotate --new-ca`: replaces the CA that a cluster from `quorate create` stores. */
import { X509Certificate } from 'node:crypto'
import { readFileSync } from 'node:fs'
import type { ApiClient } from '../../../api/client/client.ts'
import { caFingerprint } from '../../../features/security/invitations/certificates.ts'
import { clientSetup } from '../../../features/security/invitations/operations.ts'
import { clusterAuthorityPrefix } from '../../../features/security/tls/chain.ts'
import { secretPrepareCa, secretReplaceCa } from '../../../features/cluster/secret-rotation/operations.ts'
import { formatLink, parseLink, type ClusterLink } from '../../../model/cluster/cluster-link.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { pause } from '../../../std/pause.ts'
import { makeClient } from '../../client.ts'
import { say, warn, type Terminal } from '../../printers/terminal.ts'
import { SavedLogins } from '../../saved-logins.ts'
import { answers } from '../../sign-in-destination.ts'

/** A node needs about a second to replace its certificate and to notice the file. */
const switchMs = 30_000

type Setup = {
  /** The link with which clients connect. */
  readonly link: ClusterLink
  /** False if an admin has given the answering node another certificate. */
  readonly usesClusterCa: boolean
}

/**
 * Throws unless the cluster stores a CA of its own. Call it before the secret is rotated, so that a refusal changes
 * nothing.
 */
export async function setupWithOwnCa(client: ApiClient, canReplaceCa: boolean | undefined): Promise<Setup> {
  const { ca, link: text } = await client.call(clientSetup, {})
  const link = parseLink(text)
  const usesClusterCa = ca !== null && new X509Certificate(ca).subject.startsWith(`CN=${clusterAuthorityPrefix}`)
  if (link !== null && canReplaceCa === true) return { link, usesClusterCa }
  throw new OperatingError(
    'not-configured',
    '--new-ca is for a cluster from "quorate create"; for one from "quorate init", run: quorate init DIR --renew --new-ca',
  )
}

export async function replaceCa(terminal: Terminal, client: ApiClient, setup: Setup): Promise<void> {
  const { self, env } = terminal
  const { link, usesClusterCa } = setup
  const { ca } = usesClusterCa ? await trustAndReplace(terminal, client) : await client.call(secretReplaceCa, {})
  if (!usesClusterCa) return sayOfOtherNodes(terminal, client.url, { link, ca })
  const endMs = performance.now() + switchMs
  while (!(await answers(terminal, { urls: [client.url], ca })) && performance.now() < endMs)
    await pause(200, { signal: terminal.interrupted })
  if (performance.now() >= endMs) warn(terminal, `${client.url} does not have a new certificate yet; see its log`)
  // Until now, the node may have presented its old certificate.
  const store = SavedLogins.of(env)
  await store?.update(client.url, (login) => (login?.caFile === undefined ? login : { ...login, ...store.saveCa(ca) }))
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

/** The login trusts both CAs before the cluster switches. So it still works if this command never gets the response. */
async function trustAndReplace(terminal: Terminal, client: ApiClient): Promise<{ ca: string }> {
  const { ca, prepared } = await client.call(secretPrepareCa, {})
  await alsoTrust(terminal, client.url, ca)
  const store = SavedLogins.of(terminal.env)
  if (store !== undefined) say(terminal, `switching to the CA in ${store.saveCa(ca).caFile}`)
  // A login's secrets go only to a client with the login's present CA.
  const trusting = makeClient(terminal, client.url)
  try {
    return await trusting.call(secretReplaceCa, { prepared })
  } finally {
    await trusting.close()
  }
}

/** The new CA came over the connection that this login trusts. */
async function alsoTrust({ env }: Terminal, url: string, ca: string): Promise<void> {
  const store = SavedLogins.of(env)
  await store?.update(url, (login) =>
    login?.caFile === undefined ? login : { ...login, ...store.saveCa(`${readFileSync(login.caFile, 'utf8')}\n${ca}`) },
  )
}

/** The advice if the answering node has a certificate from elsewhere. It keeps that, so the login is not changed. */
function sayOfOtherNodes(terminal: Terminal, url: string, { link, ca }: { link: ClusterLink; ca: string }): void {
  const caFile = SavedLogins.of(terminal.env)?.saveCa(ca).caFile
  const others = link.urls.filter((each) => each !== url)
  const urls = others.length > 0 ? others : link.urls
  say(
    terminal,
    [
      `the cluster has a new CA${caFile === undefined ? '' : `, which is in ${caFile}`}; ${url} keeps its own certificate, so its clients notice nothing`,
      'the other nodes replace the certificates that they have from the cluster; whoever trusted the old CA must run this, and restart their MCP clients:',
      `  quorate key print | quorate connect ${formatLink({ ...link, urls, pin: caFingerprint(ca) })} --force --key-file -`,
    ].join('\n'),
  )
}
