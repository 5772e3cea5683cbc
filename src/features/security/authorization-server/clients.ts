/**
 * The clients of the authorization server. The cluster stores none: a registration (RFC 7591) is signed and returned as
 * the client ID, and any other client ID is the URL of a metadata document. So anyone may register, and it costs no log
 * entry.
 */
import {
  CustomOAuthError,
  InvalidClientError,
  InvalidClientMetadataError,
} from '@modelcontextprotocol/sdk/server/auth/errors.js'
import { z } from 'zod'
import { sha256Hex } from '../../../std/hash.ts'
import type { ClientDocuments } from './client-documents.ts'
import { redirectProblem } from './core/redirects.ts'
import type { GrantPorts } from './grant-holders.ts'
import type { GrantClient } from './state.ts'
import { catchUpFor } from '../access/catch-up.ts'

export type Client = GrantClient & { readonly redirectUris: readonly string[] }
export type DocumentSetting = { readonly clientDocuments?: boolean | undefined }
export type ClientCredentials = {
  readonly id: string | undefined
  readonly secret: string | undefined
  /** The Basic header, before it is split and URL-decoded. */
  readonly basic?: string
}

export const authMethods = ['none', 'client_secret_basic', 'client_secret_post']
export const grantTypes = ['authorization_code', 'refresh_token']
/** `mcp` is all that the user's roles allow at the endpoint. A client cannot ask for less. */
export const scopes = ['mcp', 'offline_access'] as const

export class Clients {
  readonly #ports: Ports

  constructor(ports: Ports) {
    this.#ports = ports
  }

  /**
   * Leaves out the redirect URIs that are not allowed, because many clients list one for each way in which they run.
   */
  async register(body: unknown, allowRedirects: readonly string[]): Promise<Registration> {
    const { sealer, clock, random } = this.#ports
    const { name, redirectUris: asked, methods } = parseMetadata(body)
    const method = (methods.length === 0 ? ['client_secret_basic'] : methods).find((each) => authMethods.includes(each))
    if (method === undefined)
      throw new InvalidClientMetadataError(`token_endpoint_auth_method must be one of ${authMethods.join(', ')}`)
    const uris = asked.filter((uri) => redirectProblem(uri, allowRedirects) === null)
    if (uris.length === 0) {
      const [first = ''] = asked
      const reason = `the redirect URI ${first.slice(0, 200)} ${redirectProblem(first, allowRedirects)}`
      throw new CustomOAuthError('invalid_redirect_uri', reason)
    }
    const signed: Signed = [random.bytes(9).toString('base64url'), method !== 'none', name, ...uris]
    const text = idPrefix + Buffer.from(JSON.stringify(signed)).toString('base64url')
    if (text.length > idLengthMax)
      throw new InvalidClientMetadataError('the name and the redirect URIs together exceed 3000 bytes')
    await sealer.prepare()
    const id = `${text}.${sealer.sign(text, idContext)}`
    return {
      client_id: id,
      client_id_issued_at: Math.floor(clock.now() / 1000),
      ...(method !== 'none' && { client_secret: sealer.sign(id, secretContext), client_secret_expires_at: 0 }),
      client_name: name,
      redirect_uris: uris,
      token_endpoint_auth_method: method,
      grant_types: grantTypes,
      response_types: ['code'],
    }
  }

  async find(id: string, { clientDocuments = true }: DocumentSetting = {}): Promise<Client> {
    if (!isDocumentUrl(id)) {
      const [, , name, ...redirectUris] = await this.#open(id)
      return { key: sha256Hex(id), name, documentUrl: null, redirectUris }
    }
    if (!clientDocuments)
      throw new InvalidClientError('this cluster accepts no URL as a client ID; the client must register')
    const document = await this.#ports.documents.read(id)
    const { name, redirectUris, methods } = parseMetadata(document, new URL(id).hostname)
    if (methods.length > 0 && !methods.includes('none'))
      throw new InvalidClientError('a client with a metadata document must support token_endpoint_auth_method none')
    return { key: sha256Hex(id), name, documentUrl: id, redirectUris }
  }

  /** Returns the client's key. A document is not fetched again, so an outage of its host does not stop a refresh. */
  async authenticate({ id, secret }: ClientCredentials): Promise<string> {
    if (id === undefined) throw new InvalidClientError('client_id is missing')
    const hasSecret = !isDocumentUrl(id) && (await this.#open(id))[1]
    if (hasSecret && !this.#ports.sealer.verify(secret ?? '', id, secretContext))
      throw new InvalidClientError('the client secret is missing or wrong')
    return sha256Hex(id)
  }

  async #open(id: string): Promise<Signed> {
    const { sealer, state } = this.#ports
    // Another node may have created the data key a moment ago.
    if (id.startsWith(idPrefix) && !sealer.hasKey) await catchUpFor('client ID', state.barrier(), () => sealer.hasKey)
    const text = id.slice(0, id.lastIndexOf('.'))
    const signature = id.slice(id.lastIndexOf('.') + 1)
    if (!id.startsWith(idPrefix) || !sealer.verify(signature, text, idContext))
      throw new InvalidClientError('this cluster did not issue the client ID; the client must register again')
    return JSON.parse(Buffer.from(text.slice(idPrefix.length), 'base64url').toString()) as Signed
  }
}

type Ports = Pick<GrantPorts, 'sealer' | 'state' | 'clock' | 'random'> & {
  readonly documents: Pick<ClientDocuments, 'read'>
}
type Signed = [nonce: string, hasSecret: boolean, name: string, ...redirectUris: string[]]
type Registration = { readonly client_id: string; readonly client_name: string } & Record<string, unknown>

const idPrefix = 'qoi1.'
const idContext = 'authorization-server/client'
const secretContext = 'authorization-server/client-secret'
const idLengthMax = 4096
const nameLengthMax = 100

/** Only what the server uses is checked. Clients send null or empty strings for the other fields. */
const strings = z.array(z.string())
const metadata = z.object({
  redirect_uris: strings.min(1).max(100),
  client_name: z.string().nullish(),
  grant_types: strings.refine((types) => types.includes('authorization_code')).nullish(),
  token_endpoint_auth_method: z.string().nullish(),
  token_endpoint_auth_methods_supported: strings.nullish(),
})

const expectations: Readonly<Record<string, string>> = {
  client_name: 'a string',
  grant_types: 'a list that includes authorization_code',
  token_endpoint_auth_method: 'a string',
  token_endpoint_auth_methods_supported: 'a list of strings',
}

function parseMetadata(
  body: unknown,
  defaultName = 'Unnamed client',
): { name: string; redirectUris: string[]; methods: string[] } {
  const { data, error } = metadata.safeParse(body)
  if (data === undefined) {
    const field = String(error.issues[0]?.path[0] ?? '')
    if (field === 'redirect_uris')
      throw new CustomOAuthError('invalid_redirect_uri', 'redirect_uris must be a list of 1 to 100 URIs')
    throw new InvalidClientMetadataError(
      `${field || 'the client metadata'} must be ${expectations[field] ?? 'a JSON object'}`,
    )
  }
  // Control and formatting characters could reorder or hide the text around the name.
  const name = (data.client_name ?? '').replaceAll(/[\s\p{C}]+/gu, ' ').trim()
  return {
    name: Array.from(name).slice(0, nameLengthMax).join('') || defaultName,
    redirectUris: data.redirect_uris,
    methods: [data.token_endpoint_auth_method || [], data.token_endpoint_auth_methods_supported ?? []].flat(),
  }
}

function isDocumentUrl(id: string): boolean {
  return /^https?:/i.test(id)
}
