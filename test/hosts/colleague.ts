/** How every deployment ends: a colleague accepts an invitation, and keeps calling while the nodes are upgraded. */
import { readFileSync } from 'node:fs'
import path from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { Client } from '@modelcontextprotocol/sdk/client/index.js'
import { StdioClientTransport } from '@modelcontextprotocol/sdk/client/stdio.js'
import { expect, onTestFinished } from 'vitest'
import { lastRelease } from '../../scripts/lib/released-build.ts'
import { describeError } from '../../src/model/operating-error.ts'
import { newLaptop, type Shell } from './shell.ts'

export const addMemory = 'quorate server add memory --volume -- npx -y @modelcontextprotocol/server-memory'

/** Returns an MCP client that runs the entry which `connect` has written, and has made one call. */
export async function inviteColleague(admin: Shell, addresses = 3): Promise<Client> {
  const { link, warnings } = JSON.parse(await admin('quorate invite ada --role client --json'))
  expect(warnings).toEqual([])
  const { home, env, sh } = newLaptop()
  expect(JSON.parse(await sh(`quorate connect '${link}' --client cursor --json`)).urls).toHaveLength(addresses)
  const entry = JSON.parse(readFileSync(path.join(home, '.cursor/mcp.json'), 'utf8')).mcpServers.quorate
  const client = new Client({ name: 'colleague', version: '1' })
  onTestFinished(() => client.close())
  await client.connect(new StdioClientTransport({ ...entry, env: { ...env, ...entry.env } }))
  expect(await remembered(client)).toEqual([])
  return client
}

/** No call may fail, the client repeats none, and the server's volume must hold every write afterwards. */
export async function expectUpgradeUnderCalls(
  admin: Shell,
  client: Client,
  upgrade: () => Promise<unknown>,
): Promise<void> {
  const level = async (): Promise<number> => JSON.parse(await admin('quorate upgrade status --json')).featureLevel
  expect(await level()).toBe(lastRelease.featureLevel)
  const written: string[] = []
  const failures: string[] = []
  const done = new AbortController()
  async function keepCalling(): Promise<void> {
    for (let count = 0; !done.signal.aborted; count += 1) {
      const name = `note-${count}`
      await call(client, 'create_entities', { entities: [{ name, entityType: 'note', observations: [] }] }).then(
        () => written.push(name),
        (error: unknown) => failures.push(`${new Date().toISOString()} ${name}: ${describeError(error)}`),
      )
      await sleep(200)
    }
  }
  const calling = keepCalling()
  try {
    await upgrade()
    await expect.poll(level).toBeGreaterThan(lastRelease.featureLevel)
  } finally {
    done.abort()
    await calling
  }
  console.log(`${failures.length} of ${written.length + failures.length} calls failed during the upgrade`)
  expect(failures).toEqual([])
  expect(await remembered(client)).toEqual(written)
}

async function remembered(client: Client): Promise<string[]> {
  return (await call(client, 'read_graph', {})).entities.map(({ name }) => name)
}

async function call(client: Client, tool: string, input: Record<string, unknown>) {
  const result = await client.callTool({ name: `memory__${tool}`, arguments: input })
  if (result.isError) throw new Error(JSON.stringify(result))
  return result.structuredContent
}
