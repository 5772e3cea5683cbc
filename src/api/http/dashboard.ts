import { createHash } from 'node:crypto'
import { readFile } from 'node:fs/promises'
import path from 'node:path'
import { packageRoot } from '../../std/package-root.ts'
import { promisify } from 'node:util'
import { gzip } from 'node:zlib'
import { OperatingError } from '../../model/operating-error.ts'
import type { Api } from './operation-routes.ts'

/** Serves the dashboard from memory, loading it on first use. `/index.html` still works if the health check takes `/`. */
export function mountDashboard(api: Api): void {
  let page: Page | undefined
  api.on('GET', ['/', '/index.html'], async (c) => {
    page ??= await loadPage()
    c.header('Content-Security-Policy', page.policy)
    c.header('Referrer-Policy', 'same-origin')
    c.header('Cache-Control', 'no-cache')
    c.header('Vary', 'Accept-Encoding')
    c.header('ETag', page.etag)
    if (c.req.header('If-None-Match')?.includes(page.etag) === true) return c.body(null, 304)
    c.header('Content-Type', 'text/html; charset=utf-8')
    if (!acceptsGzip.test(c.req.header('Accept-Encoding') ?? '')) return c.body(page.html)
    c.header('Content-Encoding', 'gzip')
    return c.body(page.gzipped)
  })
}

type Page = { html: string; gzipped: Uint8Array<ArrayBuffer>; policy: string; etag: string }

const acceptsGzip = /\bgzip\b(?!\s*;\s*q=0(?:\.0*)?\s*(?:,|$))/i

async function loadPage(): Promise<Page> {
  const [html, policy] = await Promise.all([readBuilt('index.html'), readBuilt('csp.txt')])
  const etag = `W/"${createHash('sha256').update(html).digest('base64url')}"`
  return { html, policy, etag, gzipped: new Uint8Array(await promisify(gzip)(html)) }
}

async function readBuilt(name: string): Promise<string> {
  try {
    // This module is two levels below the package root, both as source and in the bundle.
    return await readFile(path.join(packageRoot, 'dist/dashboard', name), 'utf8')
  } catch (cause) {
    throw new OperatingError('not-found', `cannot read dist/dashboard/${name}; run "npm run build"`, { cause })
  }
}
