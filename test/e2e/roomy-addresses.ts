import { createServer } from 'node:net'
import { freePorts } from '../../scripts/lib/free-ports.ts'
import { waitFor } from '../wait.ts'

/** The first node's addresses. The others' ports are 10 and 20 higher, and all are free. */
export async function roomyAddresses(): Promise<Record<string, string>> {
  const port = await waitFor('nine free ports', async () => {
    const [first = 0] = await freePorts(1)
    const all = [0, 10, 20].flatMap((step) => [first + step, first + step + 1, first + step + 2])
    return (await Promise.all(all.map(isFree))).every(Boolean) ? first : null
  })
  return { http: `127.0.0.1:${port}`, peer: `127.0.0.1:${port + 1}`, raft: `127.0.0.1:${port + 2}` }
}

function isFree(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const server = createServer()
    server.once('error', () => resolve(false))
    server.listen(port, '127.0.0.1', () => server.close(() => resolve(true)))
  })
}
