/** Builds everything about a server's connections that holds credentials. */
import { sharingOf } from '../../../model/server/sharing.ts'
import { assert } from '../../../std/assert.ts'
import type { LinkSource } from '../connection/link.ts'
import type { HttpServerOptions } from '../http/http-server.ts'
import { makeMask } from '../mask.ts'
import type { StderrTail } from '../../../process/child/stderr-tail.ts'
import type { ApiLinks, Program, Programs } from '../programs.ts'
import { withVolume, type ProcessVolume } from '../stdio/volume-link.ts'
import type { ConnectionCredentials } from './accounts.ts'
import type { ServerOptions } from './server-upstreams.ts'

export type ConnectionOptions = Pick<
  ServerOptions,
  'server' | 'links' | 'linksWith' | 'apiLinks' | 'mask' | 'findSecret'
> &
  Pick<ConnectionCredentials, 'tokens'>

/** What all connections of one server share. */
export type ConnectionHost = Omit<HttpServerOptions, 'server' | 'link' | 'tokens' | 'mask' | 'latest'> &
  Pick<ServerOptions, 'latest'> &
  Pick<Program, 'confine' | 'locate'> & {
    readonly programs: Programs
    /** `owner` is set for the process that takes a principal's calls. */
    readonly volume?: ((owner: string | undefined) => ProcessVolume) | undefined
    readonly stderr: readonly StderrTail[]
    /** Every process runs with one principal's credentials. */
    readonly isOwnAccount: boolean
    /** Set for a plain HTTP API. */
    readonly apiLinks?: ApiLinks | undefined
    /** Those of an in-process server. */
    readonly links: LinkSource | undefined
  }

export function connectionOptions(
  { server, secrets, tokens }: ConnectionCredentials,
  { programs, volume, stderr, links: given, apiLinks, isOwnAccount, ...host }: ConnectionHost,
): ConnectionOptions {
  const { link, endpoints } = server
  const mask = makeMask(link, programs.env, {
    tokens: tokens && (() => tokens.secrets()),
    endpoints,
    api: server.api,
    credentials: secrets,
  })
  const common = { ...host, server, mask, tokens }
  const linksOf = (owner?: string): LinkSource => {
    assert(link.kind === 'stdio', 'only a command has processes')
    const own = owner === undefined ? server : { ...server, account: owner }
    const onStderr = (text: string, isPrivate = false): void =>
      stderr.forEach((tail) => tail.add(text, host.clock.now(), mask, isOwnAccount || owner !== undefined || isPrivate))
    const start = (filled: typeof link): LinkSource =>
      programs.stdio({ ...common, server: own, link: filled, onStderr })
    return withVolume(own, link, volume && (() => volume(owner)), start, programs)
  }
  const remote: ApiLinks = apiLinks ?? ((options) => programs.http(options))
  const links =
    link.kind === 'stdio'
      ? linksOf()
      : link.kind === 'http'
        ? remote({ ...common, link, sharing: sharingOf(server) })
        : given
  assert(links !== undefined, 'an in-process server comes with its links')
  return { server, links, linksWith: linksOf, apiLinks, mask, tokens }
}
