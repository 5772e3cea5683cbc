/** Starts a real Gitea for one test. */
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { chownSync, copyFileSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { createServer, request } from 'node:http'
import { tmpdir } from 'node:os'
import { onTestFinished } from 'vitest'
import { freePorts } from '../../scripts/lib/free-ports.ts'
import { api } from '../../scripts/lib/workflow-api.ts'
import { waitFor } from '../wait.ts'
import { fetched } from './registries.ts'

/** Gitea stands behind a proxy, whose `withholds` can keep a response from its client. */
export async function startGitea() {
  const [port, front] = await freePorts(2)
  const folder = mkdtempSync(`${tmpdir()}/q-gitea-`)
  const gitea = { url: `http://127.0.0.1:${front}`, withholds: (_request) => false, tokenOf }
  const settings = `[server]\nHTTP_ADDR=127.0.0.1\nHTTP_PORT=${port}\nROOT_URL=${gitea.url}\nDISABLE_SSH=true\nOFFLINE_MODE=true
[database]\nDB_TYPE=sqlite3\n[security]\nINSTALL_LOCK=true\n[webhook]\nALLOWED_HOST_LIST=loopback\n[attachment]\nALLOWED_TYPES=*/*\n[cron.update_checker]\nENABLED=false\n`
  writeFileSync(`${folder}/app.ini`, settings)
  copyFileSync(`${fetched}/gitea/bin/gitea`, `${folder}/gitea`)
  // Gitea must not run as root. Root gives up its rights, and any other user is root only in the suite's namespace.
  const isRoot = process.getuid() === 0 && /^\s*0\s+0\s/.test(readFileSync('/proc/self/uid_map', 'utf8'))
  if (isRoot) for (const file of [folder, `${folder}/app.ini`]) chownSync(file, 65_534, 65_534)
  const asNobody = isRoot ? ['--setuid=65534', '--setgid=65534'] : ['--map-user=65534']
  const command = [...asNobody, `${folder}/gitea`, '-w', folder, '-c', `${folder}/app.ini`]
  const options = { cwd: folder, env: { PATH: process.env.PATH, HOME: folder, USER: 'nobody' } }
  const child = spawn('unshare', [...command, 'web'], { ...options, stdio: 'ignore' })
  const exited = once(child, 'exit')
  const proxy = createServer((incoming, response) => {
    const { method, url: path, headers } = incoming
    const outgoing = request({ host: '127.0.0.1', port, method, path, headers }, (answer) =>
      gitea.withholds(incoming) ? answer.resume() : answer.pipe(response.writeHead(answer.statusCode, answer.headers)),
    )
    incoming.pipe(outgoing).on('error', () => response.destroy())
  }).listen(front, '127.0.0.1')
  proxy.keepAliveTimeout = 0
  onTestFinished(async () => {
    proxy.close().closeAllConnections()
    child.kill('SIGKILL')
    await exited
    rmSync(folder, { recursive: true, force: true })
  })
  function tokenOf(user) {
    const flags = ['--username', user, '--email', `${user}@example.test`, '--random-password', '--access-token']
    const create = [...command, 'admin', 'user', 'create', ...flags, '--must-change-password=false']
    return /\b[\da-f]{40}\b/.exec(execFileSync('unshare', create, options).toString())[0]
  }
  await waitFor('Gitea', () => api(gitea, 'GET /api/v1/version').catch(() => false), 120_000, 500)
  return gitea
}
