/**
 * Invitations: an admin creates a link, and its holder exchanges it for an API key.
 *
 * The state holds only the hash of the link's secret, and one log entry both uses it up and creates the key
 * (access/state.ts). The secret travels in a URL fragment and in request bodies, so no proxy logs it. The link also
 * pins the cluster's CA: a client fetches the certificates without trusting the connection, compares them with the pin,
 * and only then sends the secret.
 */
import { ignoreRefusal } from '../../../mcp/calls/ignore-refusal.ts'
import { formatLink, invitationPrefix } from '../../../model/cluster/cluster-link.ts'
import { hostAndPortOf, namesLoopback } from '../../../model/hosts.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { View } from '../../../operations/operation.ts'
import { pageOf } from '../../../operations/paging.ts'
import type { OperationRegistry } from '../../../operations/registry.ts'
import { assert } from '../../../std/assert.ts'
import { sha256Hex } from '../../../std/hash.ts'
import {
  checkGrantable,
  drawKey,
  keyView,
  nameTaken,
  secretTaken,
  successionOf,
  prepareForEarlierFiles,
  tooManyKeys,
} from '../access/key-handlers.ts'
import type { KeyPorts } from '../access/key-handlers.ts'
import { isSecret } from '../access/operations.ts'
import { invitationsMax, type AcceptRefusal, type Invitation } from '../access/state.ts'
import { isFromInit } from '../tls/chain.ts'
import * as declared from './operations.ts'
import { certificatesIn, caFingerprint, rootOf } from './certificates.ts'

export type InvitationPorts = KeyPorts & {
  readonly publicUrl: string | null
  /** Whether the nodes are the pods of a StatefulSet. */
  readonly isPod: boolean
  /** The HTTP addresses of the members as URLs, this node's first. */
  readonly nodeUrls: () => readonly { readonly url: string; readonly mayVote: boolean }[]
  /** The PEM chain of this node's listener. Null without TLS. */
  readonly chain: () => string | null
}

/** As many as `quorate stdio` takes. A link names only the first few. */
const urlsMax = 16
const linkedUrlsMax = 3
const catchUpMs = 2000

export function handleInvitations(operations: OperationRegistry, ports: InvitationPorts): void {
  const { access, random } = ports
  const { state } = access.policies
  const { invitations } = state.tables

  operations.register(declared.invitationCreate, async (input, { request, timeoutMs }) => {
    const { name, roles, expiresInMs: lifeMs, keyExpiresInMs: keyLifeMs = null } = input
    await state.barrier(timeoutMs)
    checkGrantable(access, roles)
    assert(request.principal !== null, 'an admin is authenticated')
    const { id, keyId, rotations = 0, roles: held } = request.principal
    const inviter = { id, roles: held, ...(keyId !== undefined && { keyId, rotations }) }
    const { left, isFresh, policyWarnings } = await successionOf(ports, name, input.fresh)
    const ca = input.ca === undefined ? ownCa(ports) : checkedCa(input.ca)
    // A fresh key gets its id when the invitation is accepted.
    const fileWarnings = input.fresh
      ? []
      : await prepareForEarlierFiles(ports, name, isFresh ? 'NEW_KEY_ID' : `key:${name}`)
    const token = invitationPrefix + random.bytes(24).toString('base64url')
    const fields = { name, roles, isFresh, inviter, keyLifeMs, ca, lifeMs, hash: sha256Hex(token) }
    const result = await state.propose('invite', fields, { timeoutMs })
    if (result === 'name-taken') throw nameTaken(name)
    if (result === 'full')
      throw new OperatingError('conflict', `the cluster has ${invitationsMax} open invitations; revoke some`)
    return {
      ...viewOf(ports, result.invitation),
      link: linkTo(ports, token, ca),
      replaced: result.replaced,
      takesOver: isFresh ? [] : left,
      declines: isFresh ? left : [],
      warnings: [...warningsOf(ports, ca), ...policyWarnings, ...fileWarnings],
    }
  })

  operations.register(declared.invitationList, async (page) => {
    await ignoreRefusal(state.barrier(catchUpMs))
    const { items, next } = pageOf(invitations.values(), page, { key: ({ name, createdAt }) => `${name} ${createdAt}` })
    return { invitations: items.map((each) => viewOf(ports, each)), next }
  })

  operations.register(declared.invitationRevoke, async ({ name }, { timeoutMs }) => {
    await state.barrier(timeoutMs)
    // The name may be a secret that was given by mistake, which must not reach the log.
    const isOpen = invitations.values().some((each) => each.name === name && each.acceptedAt === null)
    if (isOpen && (await state.propose('uninvite', name, { timeoutMs }))) return { name, revoked: true as const }
    const advice = isSecret(name)
      ? 'this looks like a secret, and its link still works; give the name from "quorate invite --list"'
      : 'if it was accepted, use "quorate key revoke"'
    throw new OperatingError('not-found', `no open invitation has this name; ${advice}`)
  })

  operations.register(declared.invitationPreview, async ({ token }, { timeoutMs }) => {
    await state.barrier(timeoutMs)
    const view = find(ports, token)
    if (view.status !== 'pending') throw refusal(view.status === 'accepted' ? 'used' : view.status)
    return view
  })

  // Nothing is written to the log before the request has proved that it holds a link.
  operations.register(declared.invitationAccept, async ({ token, newKey }, { timeoutMs }) => {
    await state.barrier(timeoutMs)
    const { name, status } = find(ports, token)
    const key = newKey ?? drawKey(random)
    const keyHash = sha256Hex(key)
    if (status === 'expired' || status === 'void') throw refusal(status)
    if (status === 'accepted' && state.tables.keys.get(name)?.hash !== keyHash) throw refusal('used')
    const result = await state.propose('accept', { hash: sha256Hex(token), keyHash }, { timeoutMs })
    if (typeof result === 'string') throw refusal(result)
    return { ...keyView(result), key }
  })

  operations.register(declared.invitationCa, async ({ pin }, { timeoutMs }) => {
    const known = (): string | undefined =>
      [...new Set([ownCa(ports), ...invitations.values().map(({ ca }) => ca)])]
        .filter((ca) => ca !== null)
        .find((ca) => caFingerprint(ca) === pin)
    const ca = known() ?? (await state.barrier(timeoutMs).then(known))
    if (ca === undefined) throw new OperatingError('not-found', 'no link of this cluster has this pin')
    return { ca }
  })

  access.openToEveryRole(declared.clientSetup)
  operations.register(declared.clientSetup, () => {
    const ca = ownCa(ports)
    const { jwt, authorizationServer } = access.policies.current
    const urls = urlsOf(ports)
    const nodes = ports.nodeUrls()
    return {
      urls,
      lastResortUrls: urls.filter((url) => nodes.some((node) => node.url === url && !node.mayVote)),
      link: linkTo(ports, null, ca),
      ca,
      offersOAuth: (authorizationServer ?? jwt) !== null,
    }
  })
}

type InvitationView = View<typeof declared.invitationPreview.output>

function find(ports: InvitationPorts, token: string): InvitationView {
  const invitation = ports.access.policies.state.tables.invitations.get(sha256Hex(token))
  if (invitation === undefined) throw refusal('unknown')
  return viewOf(ports, invitation)
}

function viewOf(ports: InvitationPorts, invitation: Invitation): InvitationView {
  const { name, roles, isFresh: fresh, inviter, createdAt, expiresAt, acceptedAt } = invitation
  const status = statusOf(ports, invitation)
  return { name, roles, status, fresh, createdBy: inviter.id, createdAt, expiresAt, acceptedAt }
}

function statusOf({ access, clock }: InvitationPorts, invitation: Invitation): InvitationView['status'] {
  const { name, inviter, createdAt, expiresAt, acceptedAt } = invitation
  if (acceptedAt !== null) return 'accepted'
  if (expiresAt <= clock.now()) return 'expired'
  const policy = access.policies.current
  const isNameTaken = policy.keys.some(
    (key) => key.name === name && (key.status === 'active' || (key.createdAt ?? 0) > createdAt),
  )
  // A later key of the inviter's name is another key.
  const hasInviterEnded = policy.hasEnded(inviter) || policy.hasLeaked(inviter.id, { ...inviter, at: createdAt })
  return isNameTaken || hasInviterEnded || !access.allows({ principal: inviter }, 'admin') ? 'void' : 'pending'
}

function refusal(reason: AcceptRefusal | 'void'): OperatingError {
  if (reason === 'full') return tooManyKeys()
  if (reason === 'secret-taken') return secretTaken()
  const message = {
    unknown: 'this cluster does not know the link: it was revoked or replaced, or is old; ask for a new one',
    used: 'the invitation has been used; if that was not you, ask an administrator to revoke its key',
    expired: 'the invitation has expired; ask for a new one',
    void: 'the invitation is void, because the key that made it has ended, leaked or lost its rights, or its name is taken; ask for a new one',
  }[reason === 'name-taken' ? 'void' : reason]
  return new OperatingError('unauthenticated', message)
}

/**
 * A node that may not vote comes last, because it is often a laptop that nobody can reach. The loopback address of another
 * node would mean another process on the client's machine.
 */
function urlsOf({ publicUrl, nodeUrls }: InvitationPorts): string[] {
  if (publicUrl !== null) return [new URL(publicUrl).href.replace(/\/+$/, '')]
  const ordered = nodeUrls().toSorted((a, b) => Number(b.mayVote) - Number(a.mayVote))
  const urls = [...new Set(ordered.map(({ url }) => url))]
  const reachable = urls.filter((url) => !isLoopback(url))
  return (reachable.length > 0 ? reachable : urls).slice(0, urlsMax)
}

function isLoopback(url: string): boolean {
  return namesLoopback(hostAndPortOf(url).name)
}

function linkTo(ports: InvitationPorts, token: string | null, ca: string | null): string {
  const urls = urlsOf(ports).slice(0, linkedUrlsMax)
  const pin = ca !== null && urls[0]?.startsWith('https:') ? caFingerprint(ca) : null
  return formatLink({ urls, token, pin, isPublic: pin !== null && ports.publicUrl !== null })
}

function ownCa({ chain }: InvitationPorts): string | null {
  return rootOf(chain() ?? '')
}

function checkedCa(pem: string): string {
  let cause: unknown
  try {
    const certificates = certificatesIn(pem)
    if (certificates.length > 0) return certificates.join('')
  } catch (error) {
    cause = error
  }
  throw new OperatingError('bad-request', 'ca: expected PEM certificates ("-----BEGIN CERTIFICATE-----")', { cause })
}

function warningsOf(ports: InvitationPorts, ca: string | null): string[] {
  const [url = ''] = urlsOf(ports)
  const [leaf] = certificatesIn(ports.chain() ?? '')
  const warnings = []
  if (isLoopback(url)) warnings.push('the link has a loopback address, so it works only on the machine of the nodes')
  else if (url.startsWith('http:')) warnings.push('the link uses plain HTTP, so others on the network can read the key')
  const internal = internalNameWarning(ports, url)
  if (internal !== null) warnings.push(internal)
  if (ca === null && leaf !== undefined && isFromInit(leaf) && ports.publicUrl === null)
    warnings.push('the link pins no CA, so its recipient needs ca.pem; append ca.pem to tls.certFile on each node')
  return warnings
}

/** Containers and pods know each other by names that nobody else can resolve. */
function internalNameWarning({ publicUrl, isPod }: InvitationPorts, url: string): string | null {
  if (publicUrl !== null || isLoopback(url)) return null
  const { name } = hostAndPortOf(url)
  if (isPod)
    return `the link names the pod ${name}, so it may work only inside Kubernetes; set httpRoute.host, ingress.host or config.http.publicUrl in the chart's values, and invite again`
  const isShortName = !/[.:]/.test(name)
  if (!isShortName) return null
  return `the link names the host ${name}, which may be unknown outside the nodes' own network; if so, set http.publicUrl or each node's advertise.http (PUBLIC_HOST in the Compose example), and invite again`
}
