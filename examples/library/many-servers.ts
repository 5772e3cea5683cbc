/** Uses a command and a URL through a proxy, and then directly. Run `node examples/library/many-servers.ts`. */
import { connectServers, defineServer, proxy } from 'quorate'

if (process.argv.includes('--child')) {
  const child = defineServer({ name: 'child' })
  child.addTool({ name: 'hello', execute: () => ({ from: 'a process' }) })
  await child.start({ transportType: 'stdio' })
} else {
  const remote = defineServer({ name: 'remote' })
  remote.addTool({ name: 'hello', execute: () => ({ from: 'a URL' }) })
  await remote.start({ httpStream: { port: 0 } })
  // This file also serves as the command.
  const command = { command: process.execPath, args: [...process.execArgv, ...process.argv.slice(1), '--child'] }

  const gateway = defineServer({ name: 'gateway' })
  await gateway.mount('near', proxy(command))
  await gateway.mount('far', proxy({ url: remote.url }))
  await gateway.start({ httpStream: { port: 0 } })

  const client = await connectServers({ mcpServers: { gateway: { url: gateway.url }, own: command } })
  for (const { name } of await client.listTools())
    console.log(`${name}:`, (await client.callTool<{ from: string }>(name)).structuredContent?.from)

  await client.close()
  await gateway.stop()
  await remote.stop()
}
