/**
 * Runs on Windows. Starts the entry in the file `argv[2]` as a client does, calls a tool, and rotates the key with the CLI `argv[3]` while
 * the login file `argv[4]` is open: first briefly, and then for too long. Prints what it saw.
 */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { closeSync, existsSync, openSync, readFileSync } from 'node:fs'
import { setTimeout as wait } from 'node:timers/promises'
import { Client } from '@modelcontextprotocol/sdk/client/index.js'
import { StdioClientTransport } from '@modelcontextprotocol/sdk/client/stdio.js'

const [file, cli, logins] = process.argv.slice(2)
const entry = JSON.parse(readFileSync(file, 'utf8')).mcpServers.quorate
const { NODE_OPTIONS, NODE_SKIP_PLATFORM_CHECK } = process.env
const client = new Client({ name: 'editor', version: '1' })
// Some clients pass on no APPDATA.
const env = { ...entry.env, APPDATA: '', NODE_OPTIONS, NODE_SKIP_PLATFORM_CHECK }
await client.connect(new StdioClientTransport({ ...entry, env }))
const call = async (text) => (await client.callTool({ name: 'echo__echo', arguments: { text } })).content[0].text

async function rotate() {
  const child = spawn(process.execPath, [cli, 'key', 'rotate'])
  let stderr = ''
  child.stderr.on('data', (part) => (stderr += part))
  child.stdout.resume()
  const [code] = await once(child, 'close')
  return { code, stderr }
}

const seen = { tools: (await client.listTools()).tools.map(({ name }) => name), calls: [await call('grüß')] }
let held = openSync(logins, 'r')
const brief = rotate()
// The new file waits beside the old one while the rename is repeated.
while (!existsSync(`${logins}.tmp`) && (await Promise.race([brief, wait(10)])) === undefined);
await wait(200)
closeSync(held)
seen.brief = await brief
seen.calls.push(await call('rotated'))

held = openSync(logins, 'r')
seen.long = await rotate()
closeSync(held)
seen.repeated = await rotate()
seen.calls.push(await call('again'))
await client.close()
console.log(JSON.stringify(seen))
