/** The public types of a standalone server's HTTP options and routes. */
import type { IncomingHttpHeaders } from 'node:http'
import type { JsonObject } from '../../content.ts'

export type CorsOptions = {
  /** Default: every origin. */
  origin?: string | string[] | ((origin: string) => boolean)
  /** Default: whatever the page asks for. */
  allowedHeaders?: string | string[]
  exposedHeaders?: string[]
  methods?: string[]
  credentials?: boolean
  /** In seconds. */
  maxAge?: number
}

/** An `EventStore` of the official SDK. */
export type EventStore = {
  storeEvent(streamId: string, message: never): Promise<string>
  replayEventsAfter(lastEventId: string, receiver: never): Promise<string>
}

/**
 * Metadata that is published under `/.well-known`, with its keys in snake case. `authenticate` still verifies the
 * tokens.
 */
export type OAuthDiscovery = {
  enabled: boolean
  /** RFC 8414. */
  authorizationServer?: {
    issuer: string
    authorizationEndpoint: string
    tokenEndpoint: string
    responseTypesSupported: string[]
    [key: string]: unknown
  }
  /** RFC 9728. */
  protectedResource?: { resource: string; authorizationServers: string[]; [key: string]: unknown }
}

export type HTTPMethod = 'GET' | 'POST' | 'PUT' | 'PATCH' | 'DELETE' | 'OPTIONS'
export type RouteOptions = { public?: boolean }
export type RouteHandler<Data = JsonObject | undefined> = (
  request: FastMCPRequest<Data>,
  response: FastMCPResponse,
) => Promise<void> | void

export type FastMCPRequest<Data = JsonObject | undefined> = {
  /** What `authenticate` returned. */
  auth?: Data
  /** Set by `json()` or `text()`. */
  body?: unknown
  method: string
  url: string
  headers: IncomingHttpHeaders
  params: Record<string, string>
  query: Record<string, string | string[]>
  json(): Promise<unknown>
  text(): Promise<string>
}

export type FastMCPResponse = {
  status(code: number): FastMCPResponse
  setHeader(name: string, value: number | string | string[]): FastMCPResponse
  json(data: unknown): void
  send(data: Buffer | string): void
  end(data?: Buffer | string): void
}
