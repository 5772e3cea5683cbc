/** Stands in for Debian's archive, the npm registry, PyPI and a Git host. It serves files, and forwards nothing. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { createReadStream, readdirSync, statSync } from 'node:fs'
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import path from 'node:path'
import { buffer } from 'node:stream/consumers'
import { bridgeAddress, mirrorUrl, work } from './places.ts'

const root = path.join(work, 'mirror')

export async function setup(): Promise<() => void> {
  const server = createServer({ keepAliveTimeout: 600_000 }, (request, response) => {
    const url = new URL(request.url, mirrorUrl)
    const [, section, project] = url.pathname.split('/')
    if (section === 'git') void serveGit(url, request, response)
    else if (section === 'simple') servePythonIndex(project, response)
    else serveFile(path.join(root, path.normalize(decodeURIComponent(url.pathname))), response)
  })
  await once(server.listen(Number(new URL(mirrorUrl).port), bridgeAddress), 'listening')
  return () => server.close().closeAllConnections()
}

function serveFile(file: string, response: ServerResponse): void {
  const stats = statSync(file, { throwIfNoEntry: false })
  if (stats?.isFile()) createReadStream(file).pipe(response.writeHead(200, { 'content-length': stats.size }))
  else response.writeHead(404, { 'content-length': 0 }).end()
}

function servePythonIndex(project: string, response: ServerResponse): void {
  const links = readdirSync(path.join(root, 'wheels'))
    .filter((wheel) => wheel.toLowerCase().startsWith(`${project.replaceAll('-', '_')}-`))
    .map((wheel) => `<a href="/wheels/${wheel}">${wheel}</a>`)
  response.writeHead(200, { 'content-type': 'text/html' }).end(`<!doctype html>${links.join('\n')}`)
}

/** Runs Git's own CGI program. */
async function serveGit(url: URL, request: IncomingMessage, response: ServerResponse): Promise<void> {
  const env = {
    PATH: process.env['PATH'],
    GIT_PROJECT_ROOT: root,
    GIT_HTTP_EXPORT_ALL: '1',
    REQUEST_METHOD: request.method,
    PATH_INFO: url.pathname,
    QUERY_STRING: url.search.slice(1),
    CONTENT_TYPE: request.headers['content-type'],
  }
  const git = spawn('git', ['http-backend'], { env })
  request.pipe(git.stdin)
  const output = await buffer(git.stdout)
  const headEnd = output.indexOf('\r\n\r\n')
  const lines = output.toString('latin1', 0, headEnd).split('\r\n')
  const { Status: status = '200', ...headers } = Object.fromEntries(lines.map((line) => line.split(': ')))
  response.writeHead(Number.parseInt(status), headers).end(output.subarray(headEnd + 4))
}
