/** The pages that a person sees. They run no script, and `html` escapes every value. */
import { createHash } from 'node:crypto'
import { html, raw } from 'hono/html'
import type { AuthorizationRequest } from '../../features/security/authorization-server/authorization-request.ts'
import { endpointOfPath } from '../../features/security/authorization-server/core/endpoints.ts'
import { destinationOf } from '../../features/security/authorization-server/core/redirects.ts'

type Html = ReturnType<typeof html>

export type Consent = {
  readonly request: AuthorizationRequest
  readonly ticket: string
  /** Null if users sign in only with a key. */
  readonly loginIssuer: string | null
  /** Why the last attempt failed. */
  readonly problem?: string | undefined
  /** Whether that attempt was made with a key. */
  readonly usesKey?: boolean
}

const style = `
:root { color-scheme: light dark; font: 15px/1.5 system-ui, sans-serif }
body { margin: 0; padding: 8vh 16px; background: light-dark(#f5f6f9, #0e1117); color: light-dark(#171b26, #e6e9f0) }
main { max-width: 440px; margin: auto; padding: 24px; overflow-wrap: anywhere; border-radius: 10px;
  background: light-dark(#fff, #161a23); border: 1px solid light-dark(#e2e5ec, #282e3c) }
h1 { margin: 0 0 16px; font-size: 20px; line-height: 1.3; overflow: hidden }
dt, small { color: light-dark(#596275, #9da7ba); font-size: 13px }
dd { margin: 0 0 12px }
a { color: light-dark(#4a43d4, #a3a8ff) }
.warning, [role=alert] { padding: 8px 12px; border-radius: 6px }
.warning { color: light-dark(#855000, #f3c160); background: light-dark(#fff4db, #322813) }
[role=alert] { color: light-dark(#b42323, #ff9494); background: light-dark(#fdecec, #381b20) }
input, button { display: block; box-sizing: border-box; width: 100%; margin: 4px 0 10px; padding: 9px 12px; font: inherit;
  color: inherit; background: none; border: 1px solid light-dark(#b9c0ce, #4a5368); border-radius: 6px }
button, summary { cursor: pointer }
summary { margin-bottom: 10px }
.primary { color: #fff; background: #4a43d4; border-color: #4a43d4 }
`

/** `form-action` is left out, because browsers also apply it to the redirect that follows a form. */
export const pageHeaders = {
  'content-security-policy': `default-src 'none'; style-src 'sha256-${createHash('sha256').update(style).digest('base64')}'; img-src data:; base-uri 'none'; frame-ancestors 'none'`,
  'x-frame-options': 'DENY',
  'referrer-policy': 'same-origin',
}

export function consentPage({ request, ticket, loginIssuer, problem, usesKey }: Consent): Html {
  const { client, redirectUri, resource, endpoint } = request
  const destination = destinationOf(redirectUri)
  const form = (choice: string, fields: Html): Html =>
    html`<form method="post" action="authorize">
      <input type="hidden" name="ticket" value="${ticket}" /><input type="hidden" name="choice" value="${choice}" />
      ${fields}
    </form>`
  const withKey = form(
    'key',
    html`<label>Your API key <input name="key" type="password" required autocomplete="off" /></label>
      <button class="primary">Allow</button>`,
  )
  const withIssuer = (issuer: string): Html =>
    html`${form('issuer', html`<button class="primary">Allow and sign in with ${URL.parse(issuer)?.host || issuer}</button>`)}
      <details ${usesKey === true ? 'open' : ''}>
        <summary>Use an API key instead</summary>
        ${withKey}
      </details>`
  const origin =
    client.documentUrl === null
      ? html`It chose this name itself.`
      : html`Its description comes from <strong>${new URL(client.documentUrl).host}</strong>.`
  return page(
    'Allow a client',
    html`<h1>Allow <bdi>${client.name}</bdi> to act as you?</h1>
      <dl>
        <dt>The client</dt>
        <dd>${origin}</dd>
        <dt>Access is sent to</dt>
        <dd><strong>${destination.name}</strong>${destination.isLocal ? ', a program on this device' : ''}</dd>
        <dt>It will reach</dt>
        <dd>${reachOf(endpoint)}, with your roles and personal accounts<br /><small>${resource}</small></dd>
      </dl>
      <p class="warning">
        Continue only if you have just added this address to a client, and
        ${destination.isLocal ? 'that client runs on this device' : html`you trust ${destination.name}`}.
      </p>
      ${problem === undefined ? '' : html`<p role="alert">${sentence(problem)}</p>`}
      ${loginIssuer === null ? withKey : withIssuer(loginIssuer)} ${form('deny', html`<button>Deny</button>`)}
      <small
        >The client never sees your key or password. You can revoke its access on the dashboard's Connections
        page.</small
      >`,
  )
}

/** `back` leads to the client, and carries the error. */
export function errorPage(problem: string, advice: string, back?: string): Html {
  return page(
    'Cannot connect',
    html`<h1>The client cannot be connected</h1>
      <p role="alert">${sentence(problem)}</p>
      <p>${advice}</p>
      ${back === undefined ? '' : html`<p><a href="${back}">Return to ${destinationOf(back).name}</a></p>`}`,
  )
}

function reachOf(endpoint: string): Html {
  const { server, group } = endpointOfPath(endpoint) ?? {}
  if (server) return html`The server <strong>${server}</strong>`
  if (group) return html`The group <strong>${group}</strong>`
  return html`<strong>All servers</strong> and the cluster's built-in tools`
}

function sentence(text: string): string {
  // A parameter or a principal keeps its spelling.
  return `${/^\S*[_:.]/.test(text) ? text : text.charAt(0).toUpperCase() + text.slice(1)}.`
}

function page(title: string, content: Html): Html {
  return html`<!doctype html>
    <html lang="en">
      <head>
        <meta charset="utf-8" />
        <meta name="viewport" content="width=device-width, initial-scale=1" />
        <title>${title} - Quorate</title>
        <link rel="icon" href="data:," />
        ${raw(`<style>${style}</style>`)}
      </head>
      <body>
        <main>${content}</main>
      </body>
    </html>`
}
