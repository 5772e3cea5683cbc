/** Workflows against real HTTP APIs: rclone's WebDAV, Gitea, and Django under gunicorn behind nginx. */
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { copyFileSync, existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { setTimeout as sleep } from 'node:timers/promises'
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest'
import { freePorts } from '../../scripts/lib/free-ports.ts'
import { startLocalCluster } from '../../scripts/lib/local-cluster.ts'
import { api } from '../../scripts/lib/workflow-api.ts'
import { sha256Hex } from '../../src/std/hash.ts'
import { waitFor } from '../wait.ts'
import { startGitea } from './gitea.ts'
import { fetched } from './registries.ts'

const folder = mkdtempSync(`${tmpdir()}/q-apis-`)
let cluster
beforeAll(async () => {
  cluster = await startLocalCluster({ nodes: 3, config: { consensus: { electionTimeoutMs: 4000 } } })
})
afterAll(async () => {
  await cluster?.stop()
  rmSync(folder, { recursive: true })
})

const ask = (route, body?) => api(cluster.nodes[0], route.replace(' ', ' /v1'), body)
const until = (route, holds) => waitFor(`${route}: ${holds}`, async () => holds(await ask(route)), 180_000, 500)

/** Resolves, once the program answers on its port, with a function that stops it. */
async function serve(port, command, ...args) {
  const child = spawn(command, args, { cwd: folder, stdio: 'ignore' })
  const exited = once(child, 'exit')
  const stop = async () => {
    child.kill()
    await exited
  }
  onTestFinished(stop)
  await waitFor(command, () => fetch(`http://127.0.0.1:${port}`).catch(() => false), 120_000, 500)
  return stop
}

async function add(name, entry) {
  await ask('POST /servers', { name, ...entry })
  await until(`GET /servers/${name}`, ({ status }) => status === 'ready')
}

async function start(name, steps) {
  expect((await ask(`PUT /workflows/${name}`, { name, steps })).warnings).toEqual([])
  return (await ask(`POST /workflows/${name}/runs`, {})).id
}

async function expectSuccess(id) {
  await until(`GET /runs/${id}`, ({ status, finishedAt }) => finishedAt || status === 'paused')
  const { status, error } = await ask(`GET /runs/${id}`)
  expect(status, error?.message).toBe('succeeded')
}

it('copies a SQLite file to WebDAV byte for byte, and attaches it to an issue', async () => {
  const fill =
    "import sqlite3; sqlite3.connect('shop.db').executescript('create table t as select randomblob(2000000)')"
  execFileSync(`${fetched}/django/bin/python`, ['-c', fill], { cwd: folder })
  const [port] = await freePorts(1)
  const password = 'password-of-the-store'
  await serve(port, 'rclone', 'serve', 'webdav', '.', '--addr', `127.0.0.1:${port}`, '--user', 'q', '--pass', password)
  const gitea = await startGitea()
  const headers = { authorization: `token ${gitea.tokenOf('bot')}` }
  await api(gitea, 'POST /api/v1/user/repos', { name: 'app' }, headers)
  await api(gitea, 'POST /api/v1/repos/bot/app/issues', { title: 'Backups' }, headers)

  const git = { url: `${gitea.url}/api/v1`, headers, placement: { where: { node: 'n3' } } }
  await add('store', {
    url: `http://q:${password}@127.0.0.1:${port}`,
    api: { files: true },
    placement: { where: { node: 'n2' } },
  })
  await add('git', { ...git, api: { files: true } })
  await add('tracker', { ...git, api: { files: true, openapi: `${gitea.url}/swagger.v1.json` }, allow: ['issue*'] })
  const files = { in: '${{ steps.fetch.files }}' }
  const assets = '/repos/bot/app/issues/1/assets'
  const inline = { base64: '${{ steps.read.output.body }}' }
  const id = await start('copy', {
    fetch: { tool: 'store__get', arguments: { path: '/shop.db', saveAs: 'shop.db' }, files: { out: ['shop.db'] } },
    copy: { tool: 'store__put', arguments: { path: '/streamed.db', file: 'shop.db' }, files },
    attach: {
      tool: 'tracker__issueCreateIssueAttachment',
      arguments: { owner: 'bot', repo: 'app', index: 1, multipart: { attachment: { file: 'shop.db' } } },
      files,
    },
    read: { tool: 'store__get', arguments: { path: '/shop.db' }, dependsOn: 'attach' },
    copyInline: { tool: 'store__put', arguments: { path: '/inline.db', ...inline } },
    attachInline: {
      tool: 'git__post',
      arguments: { path: assets, multipart: { attachment: { filename: 'größe.db', ...inline } } },
    },
  })
  await expectSuccess(id)

  const [original, ...copies] = ['shop', 'streamed', 'inline'].map((name) => readFileSync(`${folder}/${name}.db`))
  const attached = await api(gitea, `GET /api/v1${assets}`, undefined, headers)
  for (const { browser_download_url: url } of attached) copies.push(Buffer.from(await (await fetch(url)).arrayBuffer()))
  expect(attached.map(({ name }) => name)).toEqual(['shop.db', 'größe.db'])
  for (const copy of copies) expect(sha256Hex(copy)).toBe(sha256Hex(original))
})

it('syncs all pages of a Django API through nginx, and outlasts an outage of three minutes', async () => {
  const [back, front] = await freePorts(2)
  const temporary = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map((name) => `${name}_temp_path tmp;`)
  writeFileSync(
    `${folder}/nginx.conf`,
    `daemon off; master_process off; user root; pid nginx.pid; events {}
    http { ${temporary.join(' ')}
      log_format keys '$request_method $uri $status $http_idempotency_key'; access_log access.log keys;
      limit_req_zone $server_port zone=pace:1m rate=4r/s;
      server { listen 127.0.0.1:${front}; limit_req zone=pace burst=100;
        location / { proxy_pass http://127.0.0.1:${back}; proxy_set_header Host $http_host; } } }`,
  )
  copyFileSync(`${import.meta.dirname}/tickets.py`, `${folder}/tickets.py`)
  const startDjango = () => serve(back, `${fetched}/django/bin/gunicorn`, '--bind', `127.0.0.1:${back}`, 'tickets')
  const stopDjango = await startDjango()
  await serve(front, 'nginx', '-p', folder, '-c', 'nginx.conf', '-e', 'stderr')
  await add('desk', { url: `http://127.0.0.1:${front}/api`, api: true })
  const id = await start('sync', {
    list: {
      tool: 'desk__get',
      arguments: { path: '/tickets/' },
      pages: { items: 'output.body.results', while: 'output.next != null', next: '${{ output.next }}' },
    },
    write: {
      forEach: 'steps.list.output',
      once: 'item.id',
      idempotent: true,
      tool: 'desk__put',
      arguments: { path: '/copies/${{ item.id }}/', body: '${{ item }}' },
    },
  })

  await waitFor('the first copy', () => existsSync(`${folder}/copy-1.json`), 60_000, 20)
  await stopDjango()
  await sleep(180_000)
  const isDown = ({ alerts }) =>
    alerts.some(({ rule, subject, resolvedAt }) => rule === 'server_down' && subject === 'desk' && !resolvedAt)
  expect(isDown(await ask('GET /alerts'))).toBe(true)
  await startDjango()
  await expectSuccess(id)
  await until('GET /alerts', (body) => !isDown(body))

  const puts = readFileSync(`${folder}/access.log`, 'utf8')
    .match(/^PUT .*/gm)
    .map((line) => line.split(' '))
  expect(puts.filter(([, , status]) => status === '200')).toHaveLength(26)
  expect(new Set(puts.map(([, , , key]) => key)).size).toBe(26)
  for (let number = 1; number <= 26; number++)
    expect(JSON.parse(readFileSync(`${folder}/copy-${number}.json`, 'utf8'))).toEqual({
      id: number,
      title: `Ticket ${number}`,
    })
})
