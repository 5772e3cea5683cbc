/**
 * The web services that the servers call, under their real names, and a real PostgreSQL. Each answer holds `marker`.
 */
import { execFileSync, spawn, spawnSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import { appendFileSync, readFileSync, writeFileSync } from 'node:fs'
import { createServer, type RequestListener } from 'node:http'
import { createServer as createSecureServer } from 'node:https'
import { createAuthority } from '../../src/features/security/tls/authority.ts'
import { waitFor } from '../wait.ts'
import { fetched } from './registries.ts'

export const marker = 'ultramarine'

const page = `<html><head><title>${marker}</title></head><body><main><h1>${marker}</h1><p>${'A sentence about a colour. '.repeat(30)}</p></main></body></html>`
const devOpsLocation = (id: string, resourceName: string) => {
  const versions = { resourceVersion: 4, minVersion: '1.0', maxVersion: '7.2', releasedVersion: '7.1' }
  return { id, area: 'core', resourceName, routeTemplate: '_apis/{resource}', ...versions }
}
const modelFiles = ['model.onnx', 'config.json', 'tokenizer.json', 'tokenizer_config.json', 'special_tokens_map.json']
const sha1 = (bytes: Buffer) => createHash('sha1').update(`blob ${bytes.length}\0`).update(bytes).digest('hex')
const commit = '1'.repeat(40)
const modelFile = (name: string) => readFileSync(`${fetched}/model/${name}`)
const login = 'https://login.microsoftonline.com/tenant'

/**
 * By host, then by a part of the method and path. The first match answers: a text as a page, bytes as a file, a URL as
 * a redirect, and anything else as JSON.
 */
const answers: Record<string, Record<string, unknown>> = {
  'web.test': { 'robots.txt': 'User-agent: *\nAllow: /', '': page },
  'docs.aws.amazon.com': { '': page },
  'context7.com': { '': { results: [{ id: '/a/b', title: marker, description: 'A library' }] } },
  'supabase.com': { '': { data: { schema: 'type Query { schema: String }' } } },
  'api.supabase.com': { '': [{ id: 'a', slug: 'a', name: marker }] },
  'api.github.com': { '': { number: 1, title: marker } },
  'api.notion.com': { '': { object: 'user', name: marker } },
  'maps.googleapis.com': {
    '': { status: 'OK', results: [{ geometry: { location: {} }, formatted_address: marker, place_id: 'a' }] },
  },
  'gmail.googleapis.com': { '': { labels: [{ id: 'a', name: marker, type: 'user' }] } },
  'nx.dev': { '': { context: { pageSections: [{ heading: marker, longer_heading: marker, content: marker }] } } },
  'circleci.com': { '': { items: [{ name: marker, slug: 'gh/a/b', vcs_type: 'github' }], next_page_token: null } },
  // As GitHub does, it sends the download of a release to another host.
  'github.com': { '/node-keytar/releases/': new URL('https://release-assets.githubusercontent.com/keytar') },
  'release-assets.githubusercontent.com': { '': readFileSync(`${fetched}/keytar.tar.gz`) },
  'dev.azure.com': {
    OPTIONS: {
      value: [
        devOpsLocation('e81700f7-3be2-46de-8624-2eb35882fcaa', 'ResourceAreas'),
        devOpsLocation('603fe2ac-9723-48b9-88ad-09305aa6c6e1', 'projects'),
      ],
    },
    ResourceAreas: { count: 0, value: [] },
    '': { count: 1, value: [{ id: 'a', name: marker }] },
  },
  'login.microsoftonline.com': {
    'discovery/instance': { tenant_discovery_endpoint: `${login}/v2.0/.well-known/openid-configuration`, metadata: [] },
    'openid-configuration': { token_endpoint: `${login}/oauth2/v2.0/token`, issuer: `${login}/v2.0` },
    '': { token_type: 'Bearer', expires_in: 3600, access_token: 'stand-in' },
  },
  'management.azure.com': {
    '': {
      value: [
        {
          id: '/subscriptions/00000000-0000-0000-0000-000000000001',
          subscriptionId: 'a',
          displayName: marker,
          state: 'Enabled',
        },
      ],
    },
  },
  'your-company.atlassian.net': { '/issue/': { id: '1', key: 'PROJ-1', fields: { summary: marker } }, '': [] },
  'loogle.lean-lang.org': { '': { hits: [{ name: marker, type: 'Nat', module: 'Init' }] } },
  'bedrock-agent-runtime.us-east-1.amazonaws.com': {
    '': { retrievalResults: [{ content: { type: 'TEXT', text: marker }, score: 1 }] },
  },
  'bedrock-agent.us-east-1.amazonaws.com': {
    '': { knowledgeBase: { knowledgeBaseConfiguration: { type: 'VECTOR' } } },
  },
  'lambda.us-east-1.amazonaws.com': { '': { Functions: [{ FunctionName: marker }] } },
  'servicereference.us-east-1.amazonaws.com': { '': [] },
  'huggingface.co': {
    ...Object.fromEntries(modelFiles.map((name) => [`/${name}`, modelFile(name)])),
    '/tree/': modelFiles.map((path) => ({
      type: 'file',
      path,
      oid: sha1(modelFile(path)),
      size: modelFile(path).length,
    })),
    '': { id: 'a/b', sha: commit, siblings: modelFiles.map((rfilename) => ({ rfilename })) },
  },
  'rest.uniprot.org': {
    '': {
      primaryAccession: 'P05067',
      uniProtkbId: marker,
      comments: [{ commentType: 'FUNCTION', texts: [{ value: marker }] }],
    },
  },
}

const answer: RequestListener = ({ headers, method, url }, response) => {
  const routes = Object.entries(answers[headers.host?.replace(/:\d+$/, '') ?? ''] ?? {})
  const [, body] = routes.find(([part]) => `${method} ${url}`.includes(part)) ?? []
  if (body instanceof URL) return void response.writeHead(302, { location: body.href }).end()
  if (Buffer.isBuffer(body))
    return void response
      .writeHead(200, { 'content-length': body.length, etag: `"${sha1(body)}"`, 'x-repo-commit': commit })
      .end(body)
  const isPage = typeof body === 'string'
  response.writeHead(body === undefined ? 404 : 200, { 'content-type': isPage ? 'text/html' : 'application/json' })
  response.end(isPage ? body : JSON.stringify(body))
}

export async function startStandIns(root: string) {
  appendFileSync('/etc/hosts', [...Object.keys(answers), 'db.test'].map((name) => `10.77.0.1 ${name}\n`).join(''))
  const authority = await createAuthority('Test CA', Date.now())
  const caFile = `${root}/ca.pem`
  writeFileSync(caFile, authority.cert)
  const identity = await authority.issue('stand-in', Object.keys(answers))
  const listeners = [createServer(answer).listen(80), createSecureServer(identity, answer).listen(443)]
  let database
  return {
    caFile,
    async startDatabase() {
      // PostgreSQL refuses to run as root.
      const asUser = (program: string) => ['--map-user=1000', '--map-group=1000', `${fetched}/conda/bin/${program}`]
      execFileSync('unshare', [...asUser('initdb'), '--no-sync', '-A', 'trust', '-U', 'postgres', `${root}/db`])
      appendFileSync(`${root}/db/pg_hba.conf`, 'host all all all trust\n')
      database = spawn('unshare', [...asUser('postgres'), '-D', `${root}/db`, '-h', '*', '-k', ''], { stdio: 'ignore' })
      const create = ['-h', '127.0.0.1', '-U', 'postgres', '-c', 'CREATE DATABASE mydb']
      await waitFor('PostgreSQL', () => spawnSync(`${fetched}/conda/bin/psql`, create).status === 0, 60_000, 250)
    },
    stop() {
      database?.kill('SIGINT')
      for (const listener of listeners) listener.close().closeAllConnections()
    },
  }
}
