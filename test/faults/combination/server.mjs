/**
 * The server of the combination test, on stdio or on the port in `PORT`. `put` adds a word to a box, and `get` lists a box.
 * Boxes are in the volume if there is one, and otherwise in memory. Every effect is also a line in the file `effects`, which the
 * test reads without asking the cluster.
 */
import { appendFileSync, existsSync, readFileSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { createInterface } from 'node:readline'
import { text } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'

const { CREDENTIAL, FOLDER, HOME, MACHINE, PORT, QUORATE_VOLUME, START, VERSION } = process.env
const boxes = new Map()
const fileOf = (box) => `${process.argv.includes('home') ? HOME : QUORATE_VOLUME}/${box}`

const tools = {
  put({ box, word }) {
    appendFileSync(`${FOLDER}/effects`, `${word}\n`)
    if (QUORATE_VOLUME) appendFileSync(fileOf(box), ` ${word}`)
    else boxes.set(box, `${boxes.get(box) ?? ''} ${word}`)
    return word
  },
  get({ box }) {
    if (!QUORATE_VOLUME) return boxes.get(box) ?? ''
    return existsSync(fileOf(box)) ? readFileSync(fileOf(box), 'utf8') : ''
  },
}

/** A result names the account that the credential belongs to. */
function answer({ id, method, params }, credential = '') {
  const results = {
    initialize: () => ({
      protocolVersion: '2025-06-18',
      capabilities: { tools: {} },
      serverInfo: { name: 'boxes', version: '1' },
    }),
    ping: () => ({}),
    'tools/list': () => ({ tools: Object.keys(tools).map((name) => ({ name, inputSchema: { type: 'object' } })) }),
    'tools/call': () => ({
      content: [
        { type: 'text', text: `ok ${credential.split('secret-of-')[1] ?? ''} ${tools[params.name](params.arguments)}` },
      ],
    }),
  }
  const outcome = results[method]
    ? { result: results[method]() }
    : { error: { code: -32601, message: 'Method not found' } }
  return JSON.stringify({ jsonrpc: '2.0', id, ...outcome })
}

function fail(message) {
  console.error(message)
  process.exit(1)
}

async function serveHttp(request, response) {
  if (request.method !== 'POST') return void response.writeHead(405).end()
  if (request.url.includes('bad')) return void response.writeHead(404).end()
  const message = JSON.parse(await text(request))
  const credential = request.headers['x-credential']
  if (request.url.includes('operator')) appendFileSync(`${FOLDER}/seen-by-operator`, `${credential}\n`)
  if (message.id === undefined) return void response.writeHead(202).end()
  response.writeHead(200, { 'content-type': 'application/json' }).end(answer(message, credential))
}

if (PORT) {
  createServer((request, response) => void serveHttp(request, response).catch(() => response.destroy())).listen(
    Number(PORT),
    '127.0.0.1',
    () => console.log('listening'),
  )
  process.stdin.on('end', () => process.exit()).resume()
} else {
  if (process.argv.includes('operator')) appendFileSync(`${FOLDER}/seen-by-operator`, `${CREDENTIAL}\n`)
  if (VERSION === 'bad') fail('unknown version')
  if (START === 'slow') await sleep(2000)
  if (START === 'one-machine') {
    if (!existsSync(`${FOLDER}/machine`)) writeFileSync(`${FOLDER}/machine`, MACHINE)
    if (readFileSync(`${FOLDER}/machine`, 'utf8') !== MACHINE) fail('this machine lacks the program')
  }
  for await (const line of createInterface(process.stdin)) {
    const message = JSON.parse(line)
    if (message.id !== undefined && message.method !== undefined) console.log(answer(message, CREDENTIAL))
  }
}
