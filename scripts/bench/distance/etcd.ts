/** The rows of the distance benchmark on etcd, through its HTTP gateway. */
import { once } from 'node:events'
import { mkdtemp, rm } from 'node:fs/promises'
import { connect, createServer, type AddressInfo, type Server, type Socket } from 'node:net'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { api } from '../../lib/workflow-api.ts'
import { startEtcd } from '../lib/etcd-cluster.ts'
import { keyValueRows, measureRows, type Figures, type Run } from './timing.ts'

export async function measureEtcd(program: string, run: Run): Promise<Figures> {
  const dir = await mkdtemp(path.join(tmpdir(), 'quorate-etcd-'))
  const proxies: Server[] = []
  const front = async (port: number): Promise<number> => {
    const proxy = delayingProxy(port, run.roundTripMs / 2).listen(0, '127.0.0.1')
    proxies.push(proxy)
    await once(proxy, 'listening')
    return (proxy.address() as AddressInfo).port
  }
  const etcd = await startEtcd(program, dir, { nodes: 3, front })
  try {
    const [leader, follower] = (await etcd.targets()).map((target) => ({ url: `http://${target}` }))
    if (leader === undefined || follower === undefined) throw new Error('etcd has no follower')
    const write = (node: typeof leader): Promise<unknown> =>
      api(node, 'POST /v3/kv/put', { key: btoa('a'), value: btoa('1') })
    const read = (node: typeof leader): Promise<unknown> => api(node, 'POST /v3/kv/range', { key: btoa('a') })
    return await measureRows(keyValueRows({ leader, follower, write, read }, run), run)
  } finally {
    await etcd.stop()
    for (const proxy of proxies) proxy.close()
    await rm(dir, { recursive: true, force: true })
  }
}

function delayingProxy(port: number, delayMs: number): Server {
  const copy = (from: Socket, to: Socket): void => {
    from.on('data', (bytes) => setTimeout(() => to.write(bytes), delayMs))
    from.on('close', () => setTimeout(() => to.destroy(), delayMs))
    from.on('error', () => from.destroy())
  }
  return createServer({ noDelay: true }, (socket) => {
    const onward = connect({ host: '127.0.0.1', port, noDelay: true })
    copy(socket, onward)
    copy(onward, socket)
  })
}
