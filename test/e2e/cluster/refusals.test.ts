import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { createServer } from 'node:net'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { freePorts } from '../../../scripts/lib/free-ports.ts'
import { fixturePath } from '../../fixtures/fixture-process.ts'
import { waitFor } from '../../wait.ts'
import { errorCode, getJson, request } from '../http-json.ts'
import { startProcess } from '../one-process.ts'
import type { OneProcess } from '../one-process.ts'

// A node's refusals as an operator sees them: real processes, with their exit codes and messages.
const secret = 'a secret of the end-to-end tests, long enough'
let dir: string
const started: OneProcess[] = []

beforeEach(async () => {
  dir = await mkdtemp(path.join(tmpdir(), 'quorate-refusals-'))
})

afterEach(async () => {
  await Promise.all(started.splice(0).map((each) => each.end('SIGKILL')))
  await rm(dir, { recursive: true, force: true })
})

type Sections = Readonly<Record<string, Readonly<Record<string, unknown>>>>

async function start(sections: Sections, shell = ''): Promise<OneProcess> {
  const one = await startProcess(dir, sections, shell)
  started.push(one)
  return one
}

function single(id: string, dataDir = path.join(dir, id)): Sections {
  return { cluster: { secret }, node: { id, dataDir } }
}

describe('a node refuses to run', () => {
  it('on a data directory that another process holds, which keeps running, or that has another id', async () => {
    const first = await start(single('n1'))
    await first.waitReady()
    const second = await start(single('n1'))
    expect(await second.waitExit()).toBe(1)
    expect(second.said()).toContain('another process holds the data directory')
    expect((await request(`${first.url}/readyz`)).status).toBe(200)
    await first.end()
    const renamed = await start(single('n2', path.join(dir, 'n1')))
    expect(await renamed.waitExit()).not.toBe(0)
    expect(renamed.said()).toMatch(/n1.*n2|n2.*n1/)
  })

  // The process ends without process.exit, so everything that had started must have been stopped.
  it.each(['http', 'raft', 'peer'])('when the listen.%s address is in use', async (listener) => {
    const [port] = await freePorts(1)
    const other = createServer()
    await new Promise<void>((resolve) => other.listen(port, '127.0.0.1', resolve))
    try {
      const node = await start({ ...single('n1'), listen: { [listener]: `127.0.0.1:${port}` } })
      expect(await node.waitExit()).toBe(1)
      expect(node.said()).toContain(`127.0.0.1:${port}`)
    } finally {
      await new Promise((resolve) => other.close(resolve))
    }
  })

  it('on a data directory that was left half built', async () => {
    await mkdir(path.join(dir, 'n1/founding/new'), { recursive: true })
    const node = await start(single('n1'))
    expect(await node.waitExit()).toBe(1)
    expect(node.said()).toContain('was interrupted')
  })

  it('with a peer that has another secret, and both sides log it without the secret', async () => {
    const wrong = 'another secret, which nobody else knows here'
    const join = (await freePorts(2)).map((port) => `127.0.0.1:${port}`)
    const nodes = await Promise.all(
      [secret, wrong].map((each, at) =>
        start({
          ...single(`n${at + 1}`),
          cluster: { secret: each, join, bootstrapExpect: 2 },
          listen: { peer: join[at] },
        }),
      ),
    )
    await waitFor('both sides to say so', () => nodes.every((node) => node.said().includes('wrong-secret')))
    expect((await request(`${nodes[0]?.url}/readyz`)).status).toBe(503)
    const said = nodes.map((node) => node.said()).join('')
    expect(said).not.toContain(wrong)
    expect(said).not.toContain(secret)
  })
})

describe('a node that cannot write', () => {
  it('does not start if it cannot create its data directory, and names it', async () => {
    const file = path.join(dir, 'a-file')
    await writeFile(file, '')
    const node = await start(single('n1', path.join(file, 'data')))
    expect(await node.waitExit()).toBe(1)
    expect(node.said()).toContain(path.join(file, 'data'))
  })

  it('does not start on a disk that is mounted read-only, and says what is needed', async () => {
    const disk = path.join(dir, 'disk')
    await mkdir(disk)
    // A mount namespace of its own: the mount is seen by this process alone and ends with it.
    const mount = `exec unshare --map-root-user --mount bash -c 'mount -t tmpfs -o ro tmpfs "$0" && "$@"' ${disk}`
    const node = await start(single('n1', path.join(disk, 'data')), mount)
    expect(await node.waitExit()).toBe(1)
    expect(node.said()).toContain(path.join(disk, 'data'))
    expect(node.said()).toContain('must be a writable directory')
  })

  /** Starts a node on a disk that is smaller than its reserve, with a copy of this data directory. */
  async function startOnFullDisk(dataDir: string): Promise<OneProcess> {
    const disk = path.join(dir, 'disk')
    await mkdir(disk)
    const script = `mount -t tmpfs -o size=60m tmpfs "$0" && cp -R ${dataDir} "$0/data" && "$@"`
    return start(
      single('n1', path.join(disk, 'data')),
      `exec unshare --map-root-user --mount bash -c '${script}' ${disk}`,
    )
  }

  // A new cluster is ready only once it has stored its feature level.
  it('says that its full disk keeps a new cluster from becoming ready', async () => {
    await mkdir(path.join(dir, 'empty'))
    const node = await startOnFullDisk(path.join(dir, 'empty'))
    const reasons = async () => (await request(`${node.url}/readyz`)).body['reasons']
    await expect.poll(reasons, { timeout: 120_000 }).toEqual([expect.stringContaining('the disk of this node is full')])
  })

  it('becomes ready after a restart with a full disk, and refuses writes', async () => {
    const first = await start(single('n1'))
    await first.waitReady()
    await first.end()
    const node = await startOnFullDisk(path.join(dir, 'n1'))
    await node.waitReady()
    const put = await request(`${node.url}/v1/kv/a`, { method: 'PUT', body: '1' })
    expect([put.status, errorCode(put)]).toEqual([503, 'disk-full'])
    expect((await request(`${node.url}/v1/kv/a`)).status).toBe(404)
  })

  it('stops at the first failed write, and loses nothing that it had acknowledged', async () => {
    // A file size limit simulates a full disk: real writes fail partway through the log.
    const node = await start(single('n1'), 'ulimit -f 512;')
    await node.waitReady()
    const acknowledged: string[] = []
    const value = 'x'.repeat(50_000)
    for (let n = 0; n < 100; n += 1) {
      const answer = await request(`${node.url}/v1/kv/big/${n}`, { method: 'PUT', body: JSON.stringify(value) }).catch(
        () => null,
      )
      if (answer === null || answer.status !== 200) break
      acknowledged.push(`big/${n}`)
    }
    expect(acknowledged.length).toBeGreaterThan(2)
    expect(acknowledged.length).toBeLessThan(100)
    expect(await node.waitExit()).toBe(1)
    expect(node.said()).toContain('free disk space or replace the disk, then restart the node')
    const again = await start(single('n1'))
    await again.waitReady()
    for (const key of acknowledged) expect((await getJson(`${again.url}/v1/kv/${key}`))['value']).toBe(value)
  })
})

describe('a node whose log reader has exited', () => {
  it('keeps serving, and shuts down cleanly on request', async () => {
    const node = await start(single('n1'), 'exec 2> >(head -n 1);')
    await node.waitReady()
    await node.end()
    expect(node.exitCode()).toBe(0)
  })
})

describe.each(['pipe', 'terminal'])('a node whose log goes unread for a while on a %s', (kind) => {
  /** The node logs more than a pipe and its memory can hold. The reader starts once the file `goOn` exists. */
  async function startUnread(): Promise<{ node: OneProcess; goOn: string; log: string }> {
    const [goOn, log] = [path.join(dir, 'go-on'), path.join(dir, 'log')]
    const wait = `until [ -e '${goOn}' ] || [ ! -d '${dir}' ]; do sleep 0.1; done`
    const pipe = `>(exec > '${log}' 2>&1; ${wait}; exec cat)`
    const names = ['a', 'b', 'c']
    const chatty = { command: process.execPath, args: [fixturePath('chatty')] }
    const mcpServers = Object.fromEntries(names.map((name) => [name, chatty]))
    const node = await start({ ...single('n1'), mcpServers }, kind === 'pipe' ? `exec 2> ${pipe};` : terminalInto(pipe))
    await node.waitReady()
    for (const name of names) await waitFor(`server ${name}`, () => shout(node, name, 0))
    for (const name of names) expect(await shout(node, name, 50)).toBe(true)
    return { node, goOn, log }
  }

  /**
   * Makes stderr a terminal whose output goes to the pipe, as with ssh. `script` does not exit by itself while unread.
   */
  function terminalInto(pipe: string): string {
    const name = path.join(dir, 'terminal')
    const stay = `while [ -d '${dir}' ]; do sleep 0.1; done`
    return `script -qfc "tty > '${name}'; ${stay}; kill -9 \\$PPID" /dev/null < <(exec 2> /dev/null; ${stay}) > ${pipe} 2>&1 & until [ -s '${name}' ]; do sleep 0.1; done; exec 2> "$(cat '${name}')";`
  }

  /** Each line is logged, up to 50 a second of each server. */
  async function shout(node: OneProcess, server: string, lines: number): Promise<boolean> {
    const body = JSON.stringify({ arguments: { lines, bytes: 4000 } })
    return (await request(`${node.url}/v1/tools/${server}__shout/call`, { method: 'POST', body })).status === 200
  }

  it('keeps serving, and drops and counts the lines that do not fit in memory', async () => {
    const { node, goOn, log } = await startUnread()
    expect(await shout(node, 'a', 0)).toBe(true)
    await writeFile(goOn, '')
    await waitFor('the log to tell', async () => {
      expect(await shout(node, 'a', 1)).toBe(true)
      return (await readFile(log, 'utf8').catch(() => '')).includes('"event":"log-lines-lost"')
    })
  })

  it('stops on request', async () => {
    const { node } = await startUnread()
    await node.end()
    expect(node.exitCode()).toBe(0)
  })
})
