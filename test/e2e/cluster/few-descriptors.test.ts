import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { connect } from 'node:net'
import { tmpdir } from 'node:os'
import { randomBytes } from 'node:crypto'
import { expect, it, onTestFinished } from 'vitest'
import { waitFor } from '../../wait.ts'

it.runIf(process.platform === 'linux').each(['http', 'peer'])(
  'serves and writes while idle connections to the %s port exceed the limit on open files',
  async (listener) => {
    const dataDir = mkdtempSync(`${tmpdir()}/quorate-descriptors-`)
    const listen = ['http', 'peer', 'raft'].flatMap((name) => [`--listen-${name}`, '127.0.0.1:0'])
    const start = [
      `${process.cwd()}/dist/cli/main.js`,
      'start',
      '--data-dir',
      dataDir,
      '--bootstrap-expect',
      '1',
      ...listen,
    ]
    const env = {
      PATH: process.env['PATH'],
      QUORATE_CLUSTER_SECRET: 's'.repeat(32),
      QUORATE_HTTP_KEEP_ALIVE_MS: '3600000',
    }
    const node = spawn('sh', ['-c', 'ulimit -n 256 && exec "$@"', 'sh', process.execPath, ...start], {
      env,
      cwd: dataDir,
    })
    let output = ''
    for (const stream of [node.stdout, node.stderr]) stream.on('data', (chunk) => (output += chunk))
    const exited = once(node, 'exit')
    onTestFinished(async () => {
      node.kill('SIGKILL')
      await exited
      rmSync(dataDir, { recursive: true })
    })
    const [url, httpPort] = await waitFor('its URL', () => /(?<=serves MCP at )http:\/\/[\d.]+:(\d+)/.exec(output))
    await waitFor('a leader', async () => (await fetch(`${url}/readyz`)).ok)
    const { members } = await (await fetch(`${url}/v1/members`)).json()
    const port = listener === 'http' ? httpPort : members[0].addresses.peer.split(':')[1]

    const idle = Array.from({ length: 300 }, () =>
      connect(Number(port), '127.0.0.1')
        .on('error', () => undefined)
        .resume(),
    )
    onTestFinished(() => idle.forEach((socket) => socket.destroy()))
    await waitFor('the oldest to be closed', () => idle.filter((socket) => socket.destroyed).length > 300 - 256)
    await waitFor('a new client', () =>
      fetch(`${url}/readyz`).then(
        ({ ok }) => ok,
        () => false,
      ),
    )
    // More than LevelDB buffers, so that it has to open new files.
    for (let at = 0; at < 24; at += 1) {
      const body = JSON.stringify({ value: randomBytes(180_000).toString('hex') })
      const headers = { 'content-type': 'application/json' }
      const response = await fetch(`${url}/v1/kv/k${at}`, { method: 'PUT', headers, body })
      expect([response.ok, response.headers.get('keep-alive')], await response.text()).toEqual([true, 'timeout=3600'])
    }
    expect(output).toContain(listener === 'http' ? 'raise the limit of 256 on open files' : 'strangers-turned-away')
  },
)
