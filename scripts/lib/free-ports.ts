/** Finds free loopback ports, and never gives the same one to two callers. */
import { createSocket, type Socket } from 'node:dgram'
import { createServer, type Server } from 'node:net'

/**
 * Below the ephemeral ranges (Linux 32768, others 49152), where a killed node's port could be taken before it restarts.
 */
const lowest = 20_000
const highest = 32_000
const triesMax = 500

const given = new Set<number>()

export async function freePorts(count: number): Promise<number[]> {
  const ports: number[] = []
  for (let tries = 0; ports.length < count; tries += 1) {
    if (tries === triesMax) throw new Error(`found no ${count} free ports from ${lowest} to ${highest}`)
    const port = lowest + Math.floor(Math.random() * (highest - lowest))
    if (given.has(port)) continue
    given.add(port)
    if (await reservePort(port)) ports.push(port)
  }
  return ports
}

/**
 * False if the port is in use or reserved. A port is reserved by holding the UDP port of its number until this process
 * ends. Other processes then skip it before it is used and while a node is down.
 */
export async function reservePort(port: number): Promise<boolean> {
  const held = await claim(port)
  if (held === null) return false
  const found = await listen(port, '127.0.0.1')
  const isFree = typeof found !== 'string'
  if (isFree) await new Promise((resolve) => found.close(resolve))
  if (isFree) held.unref()
  else held.close()
  return isFree
}

function claim(port: number): Promise<Socket | null> {
  return new Promise((resolve) => {
    const socket = createSocket('udp4')
    socket.once('error', () => socket.close(() => resolve(null)))
    socket.bind({ port, address: '127.0.0.1', exclusive: true }, () => resolve(socket))
  })
}

function listen(port: number, host: string): Promise<Server | string> {
  return new Promise((resolve) => {
    const server = createServer((socket) => socket.destroy())
    server.once('error', (error: NodeJS.ErrnoException) => resolve(error.code ?? error.message))
    server.listen({ port, host, exclusive: true }, () => resolve(server))
  })
}
