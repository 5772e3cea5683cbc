/** Serves a node under /quorate of an application, with its own sign-in. Run `node examples/library/embedding.ts`. */
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { connect, createNode, defineServer } from 'quorate'
import { z } from 'zod'

type User = { id: string }
const token = randomUUID()
const users = new Map<string | undefined, User>([[`Bearer ${token}`, { id: 'ada' }]])

const node = await createNode({
  config: { node: { dataDir: 'data/embedding' }, log: { level: 'warn' } },
  authenticate: (request) => users.get(request.headers.authorization),
})

const notes = defineServer<User>({ name: 'notes' })
notes.addTool({
  name: 'save',
  parameters: z.object({ text: z.string() }),
  async execute({ text }, { session }) {
    await node.state.set(`notes/${session?.id}`, text)
    return 'Saved.'
  },
})
await node.mount('notes', notes)
await node.state.subscribe<string>('notes/*', ({ key, oldValue, newValue }) => {
  console.log(`${key}: ${oldValue ?? '(none)'} -> ${newValue ?? '(none)'}`)
})

// With Express: app.use('/quorate', node.handler)
const quorate = node.handlerAt('/quorate')
const app = createServer((request, response) => quorate(request, response, () => response.end('the application')))
await once(app.listen(0, '127.0.0.1'), 'listening')
const url = `http://127.0.0.1:${(app.address() as AddressInfo).port}/quorate`

console.log('without a token:', (await fetch(`${url}/v1/tools`)).status)
const remote = connect(url, { apiKey: token })
await remote.callTool('notes__save', { text: 'first' })
await remote.callTool('notes__save', { text: 'second' })

await remote.close()
await node.close()
app.close()
