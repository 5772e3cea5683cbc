import { readClientTls } from '../../../std/os/pem-files.ts'
import { issuerUrlKeys } from '../../../model/server/oauth-settings.ts'
import { describeError, OperatingError } from '../../../model/operating-error.ts'
import { fetchOnce, type SingleRequest } from '../../../net/http-client/fetch-once.ts'
import { codeOf, handshakeFailure, silentRefusal } from '../../../net/http-client/handshake-failure.ts'
import { isUntrusted, type ClientTls } from '../../../net/http-client/trust.ts'
import type { Target } from './grant.ts'

/**
 * Sends an OAuth request of a server with its `tls` settings. The server chooses most of the URLs, so only an origin
 * that the entry names gets the client certificate. An issuer elsewhere may have a public certificate, or one from the
 * server's CA.
 */
export async function fetchFor(target: Target, url: URL, request: SingleRequest): Promise<Response> {
  const { tls: settings, urls, oauth } = target
  const isAmong = (all: readonly (string | null | undefined)[]): boolean =>
    all.some((each) => each && new URL(each).origin === url.origin)
  const all = pemOf(target)
  const isNamed = isAmong([...urls, ...issuerUrlKeys.map((key) => oauth[key])])
  const own = isNamed ? all : { ca: all.ca }
  let code = ''
  const send = (tls: ClientTls): Promise<Response> => {
    const explain = (error: Error): string | undefined => {
      code = codeOf(error)
      if (!isNamed && all.cert !== undefined && code.includes('ALERT'))
        return `${code}: it gets the client certificate only if oauth.issuer or oauth.tokenUrl names it`
      return (
        handshakeFailure(error, { settings, pem: tls }) ?? (tls.cert && silentRefusal(error, { settings, pem: tls }))
      )
    }
    return fetchOnce(url, { ...request, tls, explain })
  }
  if (own.ca === undefined || isAmong(urls)) return send(own)
  // A failed handshake has sent nothing.
  return send({ ...own, ca: undefined }).catch((error: unknown) =>
    isUntrusted(code) ? send(own) : Promise.reject(error),
  )
}

function pemOf({ tls }: Target): ClientTls {
  try {
    return tls === undefined ? {} : readClientTls(tls)
  } catch (error) {
    // The files may be half renewed, which must not end a login.
    throw new OperatingError('connection-failed', describeError(error))
  }
}
