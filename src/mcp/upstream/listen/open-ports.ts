/**
 * Lists the TCP ports that are open in this network namespace. Trying to connect would not do: the node counts refused
 * connections in a sandbox, and reports them as the server's.
 */
import { readProc } from '../../../std/os/process-tree.ts'

export type OpenPort = { readonly port: number; readonly family: 4 | 6; readonly inode: string }

const listeningState = '0A'
/** Java opens IPv4 addresses in this form. */
const mappedIpv4 = /^0{16}FFFF0000/

export function openPorts(): OpenPort[] {
  const rows = ['net/tcp', 'net/tcp6'].flatMap((table) => readProc(table).trim().split('\n').slice(1))
  return rows.flatMap((row) => {
    const [, local = '', , state, , , , , , inode = ''] = row.trim().split(/\s+/)
    const [address = '', port = ''] = local.split(':')
    const family = address.length === 8 || mappedIpv4.test(address) ? 4 : 6
    return state === listeningState ? [{ port: Number.parseInt(port, 16), family, inode }] : []
  })
}
