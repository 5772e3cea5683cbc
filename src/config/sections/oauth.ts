/** The `oauth` key of an HTTP server. */
import { z } from 'zod'
import {
  clientAuthMethods,
  isLoopbackRedirect,
  oauthGrants,
  oauthOwners,
  type OAuthSettings,
} from '../../model/server/oauth-settings.ts'
import { filled, oneOf, optionalText, structure, text, textList } from '../keys.ts'

const url = {
  expected: 'an http or https URL, for example https://login.example.org',
  test: (value: string) => URL.canParse(value) && /^https?:$/.test(new URL(value).protocol),
}

/** Quorate derives these, and the security of a login depends on them. */
const derivedParameters = new Set(
  'response_type client_id redirect_uri state code_challenge code_challenge_method scope resource'.split(' '),
)

export const clientAuthMethodKey = optionalText<(typeof clientAuthMethods)[number]>({
  about: 'how clientSecret is sent; discovered if omitted',
  ...oneOf(clientAuthMethods),
})

export const redirectUriKey = optionalText({
  about: "where the CLI receives the browser's redirect",
  expected: 'an http URL on loopback, for example http://localhost:6279/callback',
  test: isLoopbackRedirect,
})

export const resourceKey = structure(
  z
    .custom<string | false>((value) => value === false || (typeof value === 'string' && /^\S+$/.test(value)))
    .nullable()
    .default(null),
  { about: 'resource indicator to send', expected: 'a URI, or false to send none' },
)

export const authorizationParametersKey = structure(
  z
    .record(
      z.string(),
      z.union([z.string(), z.number(), z.boolean(), z.null()]).transform((value) => String(value ?? '')),
    )
    .superRefine((parameters, context) => {
      for (const name of Object.keys(parameters).filter((each) => derivedParameters.has(each)))
        context.addIssue({
          code: 'custom',
          message: `"${name}" cannot be set here; use clientId, scopes or resource, or remove it`,
        })
    })
    .nullable()
    .default(null),
  { about: 'further parameters of the login page', expected: 'a map of strings, for example {access_type: offline}' },
)

const settings = z
  .strictObject({
    grant: text<OAuthSettings['grant']>({
      default: 'authorization_code',
      about: 'how tokens are obtained',
      ...oneOf(oauthGrants),
    }),
    owner: optionalText<(typeof oauthOwners)[number]>({
      about: 'whether the cluster logs in once, or each principal for itself; cluster if omitted',
      ...oneOf(oauthOwners),
    }),
    clientId: optionalText({ about: 'ID of a registered client', ...filled }),
    clientSecret: optionalText({ about: 'secret of that client', ...filled }),
    scopes: textList({ about: 'scopes to request', expected: 'a list of scopes', test: (value) => value !== '' }),
    issuer: optionalText({ about: 'authorization server; discovered if omitted', ...url }),
    tokenUrl: optionalText({ about: 'token endpoint; discovered if omitted', ...url }),
    authorizationUrl: optionalText({ about: 'authorization endpoint; discovered if omitted', ...url }),
    registrationUrl: optionalText({ about: 'client registration endpoint; discovered if omitted', ...url }),
    revocationUrl: optionalText({ about: 'token revocation endpoint; discovered if omitted', ...url }),
    clientAuthMethod: clientAuthMethodKey,
    redirectUri: redirectUriKey,
    resource: resourceKey,
    authorizationParameters: authorizationParametersKey,
    audience: optionalText({ about: 'audience parameter, for issuers that need one', ...filled }),
  })
  .superRefine(({ grant, owner, clientId, clientSecret, issuer, tokenUrl }, context) => {
    const reject = (message: string): void => context.addIssue({ code: 'custom', message })
    if (grant === 'token_exchange' && owner === 'cluster')
      reject("token_exchange uses each caller's own token; remove owner")
    if (grant === 'token_exchange' && clientSecret !== null && clientId === null) reject('clientSecret needs clientId')
    if (grant !== 'client_credentials') return
    if (clientId === null || clientSecret === null) reject('client_credentials needs clientId and clientSecret')
    else if (issuer === null && tokenUrl === null) reject('set issuer or tokenUrl to say who may receive clientSecret')
  })

export const oauthKey = structure(settings.nullable().default(null), {
  about: 'OAuth client for the server',
  expected: 'a map such as {grant: client_credentials, issuer, clientId, clientSecret, scopes}',
})
