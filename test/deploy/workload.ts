/** Servers for the chart, and clients that call them through the Service without ever retrying. */
import path from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { Client } from '@modelcontextprotocol/sdk/client/index.js'
import { StreamableHTTPClientTransport } from '@modelcontextprotocol/sdk/client/streamableHttp.js'
import { fetch } from 'undici'
import { expect } from 'vitest'
import { describeError } from '../../src/model/operating-error.ts'
import type { Kube } from './kube/kube.ts'

export const fixtures = {
  extraVolumes: [{ name: 'fixtures', hostPath: { path: path.resolve('test/fixtures') } }],
  extraVolumeMounts: [{ name: 'fixtures', mountPath: '/opt/quorate/fixtures', readOnly: true }],
}

export const command = (name: string) => ({ command: 'node', args: [`/opt/quorate/fixtures/${name}.mjs`] })

/** Values that let a test add commands. */
export const values = { ...fixtures, config: { registry: { allowCommands: true } } }

const append = (line: string): string => `fs.appendFileSync(dir + '/lines', '${line}\\n')`

/** Adds the server `notes`, which has a volume. */
export async function addNotes(kube: Kube): Promise<void> {
  const body = { name: 'notes', ...command('volume-server'), volume: true, rollout: { healthyMs: 0 } }
  expect(await kube.request('POST /v1/servers', { body })).toMatchObject({ status: 201 })
  await kube.until('the server', () => hostOfNotes(kube))
}

/** Afterwards, the server may run on any pod again. */
export async function moveNotes(kube: Kube, node: string): Promise<void> {
  for (const where of [{ node }, null]) {
    expect(await kube.request('PATCH /v1/servers/notes', { body: { placement: { where } } })).toMatchObject({
      status: 200,
    })
    await kube.until(`the server on ${node}`, async () => {
      const { updating } = (await kube.request('GET /v1/servers/notes')).body
      return !updating && (await hostOfNotes(kube)) === node
    })
  }
}

export async function hostOfNotes(kube: Kube): Promise<string | undefined> {
  const { replicas = [] } = (await kube.request('GET /v1/servers/notes')).body
  return replicas.find(({ status }) => status === 'ready')?.node
}

/** Waits until the Raft configuration and the member directory hold exactly the first `count` pods. */
export async function expectMembers(kube: Kube, count: number, voters: number | null = count): Promise<void> {
  const names = Array.from({ length: count }, (_, ordinal) => `quorate-${ordinal}`).join()
  await kube.until(`${count} members with ${voters} voters`, async () => {
    const { members = [] } = await kube.request('GET /v1/status').then(
      ({ body }) => body,
      () => ({}),
    )
    const voting = members.filter(({ raft }) => raft === 'voter' || raft === 'leader')
    return members.map(({ id }) => id).join() === names && voting.length === (voters ?? voting.length)
  })
}

export async function scale(kube: Kube, replicas: number, voters = replicas): Promise<void> {
  await kube.install({ ...values, replicas })
  await kube.settled()
  await expectMembers(kube, replicas, voters)
}

const written = new WeakMap<Kube, string[]>()

/** No call to `notes` may fail meanwhile, and its volume must hold every write that this cluster has ever acknowledged. */
export async function underCalls(kube: Kube, name: string, run: () => Promise<void> | undefined): Promise<void> {
  const acknowledged = written.get(kube) ?? []
  written.set(kube, acknowledged)
  await kube.until('the server', () => hostOfNotes(kube))
  const load = new Load(kube, name)
  try {
    await load.more()
    await run()
    await load.more()
  } finally {
    acknowledged.push(...(await load.stop()))
  }
  expect(load.failures).toEqual([])
  await expectLines(kube, acknowledged)
}

class Load {
  readonly failures: string[] = []
  readonly #acknowledged: string[] = []
  readonly #kube: Kube
  readonly #running: Promise<void>[]
  readonly #done: number[]
  #isStopped = false

  /** Six clients, so that every pod has one. Half of them write to the volume. */
  constructor(kube: Kube, prefix: string) {
    this.#kube = kube
    this.#done = Array.from({ length: 6 }, () => 0)
    this.#running = this.#done.map((_, index) => this.#run(index, `${prefix}${index}`))
  }

  /** Waits until each client has made a few more calls. */
  async more(): Promise<void> {
    const before = [...this.#done]
    await this.#kube.until('more calls', () => this.#done.every((count, index) => count >= before[index] + 3))
  }

  /** Returns the lines whose writes were acknowledged. */
  async stop(): Promise<string[]> {
    this.#isStopped = true
    await Promise.all(this.#running)
    return this.#acknowledged
  }

  async #run(index: number, name: string): Promise<void> {
    const dispatcher = this.#kube.newAgent()
    const client = new Client({ name, version: '1' })
    const transport = new StreamableHTTPClientTransport(new URL(`${this.#kube.url}/mcp`), {
      requestInit: { headers: this.#kube.headers },
      fetch: (url, init) => fetch(url, { ...init, dispatcher }),
    })
    await client.connect(transport)
    for (; !this.#isStopped; this.#done[index] += 1) {
      const line = `${name}-${this.#done[index]}`
      const isWrite = index % 2 === 0
      try {
        const call = isWrite
          ? { name: 'notes__write', arguments: { code: append(line) } }
          : { name: 'notes__read', arguments: { code: '' } }
        const result = await client.callTool(call)
        if (result.isError) throw new Error(JSON.stringify(result))
        if (isWrite) this.#acknowledged.push(line)
      } catch (error) {
        this.failures.push(`${new Date().toISOString()} ${line}: ${describeError(error)}`)
      }
      await sleep(100)
    }
    await client.close()
    await dispatcher.destroy()
  }
}

/** Each acknowledged line must be in the volume exactly once. */
async function expectLines(kube: Kube, acknowledged: readonly string[]): Promise<void> {
  const body = { arguments: { code: "return fs.readFileSync(dir + '/lines', 'utf8')" } }
  const { result } = await kube.until('the volume', async () => {
    const answer = await kube.request('POST /v1/tools/notes__read/call', { body })
    return answer.status === 200 && answer.body
  })
  expect(acknowledged.length).toBeGreaterThan(0)
  const lines: string[] = result.structuredContent.value.split('\n')
  expect(lines.filter((line) => acknowledged.includes(line)).sort()).toEqual(acknowledged.toSorted())
}
