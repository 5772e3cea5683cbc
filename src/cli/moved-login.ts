/**
 * Lets `quorate login --url NEW` find a cluster again whose addresses have all changed, without asking for the key. The
 * admin of a cluster from `quorate create` has no other copy of it.
 *
 * A login's secret may go only to its own cluster. Here the certificate proves that: the CA from `create` signs for one
 * cluster only. Any other CA may sign for other services too, so it proves nothing.
 */
import { certificatesIn } from '../features/security/invitations/certificates.ts'
import { isFromCluster } from '../features/security/tls/chain.ts'
import { loginShow } from '../features/security/sign-in/operations.ts'
import { OperatingError } from '../model/operating-error.ts'
import { clientAt } from './client.ts'
import { followMembers } from './follow-members.ts'
import type { Terminal } from './printers/terminal.ts'
import { clusterUrl, usesTls, type Destination, type SavedLogins } from './saved-logins.ts'
import { callOnce } from './saved-keys.ts'

export type MovedLogin = { readonly to: Destination & { readonly apiKey: string }; readonly isKey: boolean }

/** Adds the URL to the saved login whose cluster answers there. Null if there is none. */
export async function moveLogin(terminal: Terminal, store: SavedLogins, given: string): Promise<MovedLogin | null> {
  if (!usesTls([given]) || store.find(given) !== undefined) return null
  const url = clusterUrl(given)
  for (const old of store.all.flatMap(({ urls }) => urls.slice(0, 1))) {
    const ca = clusterCaOf(store, old)
    if (ca === null || !(await isCertified(terminal, { urls: [url], ca }))) continue
    await store.update(old, (saved) => saved && { ...saved, urls: [url, ...saved.urls] })
    const [login, secrets] = [store.find(url), store.secretsFor({ urls: [url], ca })]
    if (login === undefined || secrets === undefined) return null
    const to = { urls: [url], ca, apiKey: secrets.token }
    // This drops the former addresses, at which every command would wait first.
    const client = clientAt(terminal, to, terminal.interrupted)
    try {
      await followMembers(store, login, client)
    } finally {
      await client.close()
    }
    return { to, isKey: login.isKey === true }
  }
  return null
}

/** Whether a node with a certificate from that CA answers. The request carries no secret. */
async function isCertified(terminal: Terminal, to: Destination): Promise<boolean> {
  try {
    await callOnce(terminal, to, loginShow, {})
    return true
  } catch (error) {
    if (!(error instanceof OperatingError) || error.code === 'cancelled') throw error
    return false
  }
}

/** Null also if the CA's file is unreadable, because that login must not stop a sign-in to another cluster. */
function clusterCaOf(store: SavedLogins, url: string): string | null {
  try {
    const ca = store.destinationAmong([url])?.ca ?? null
    return ca !== null && certificatesIn(ca).every(isFromCluster) ? ca : null
  } catch {
    return null
  }
}
