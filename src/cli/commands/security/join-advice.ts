/** The command that starts a new node with a join token. */
import { existsSync } from 'node:fs'
import type { MemberView } from '../../../features/cluster/membership/schemas.ts'
import { formatAddress, isLoopbackHost, parseAddress, type Address } from '../../../model/addresses.ts'
import { objectOf } from '../../client.ts'
import { areFree } from '../../local-ports.ts'
import { shellWord } from '../../printers/terminal.ts'

/** More addresses would not make the join more reliable. */
const addressesMax = 3
const portMax = 65_535

/** The lines to print. A cluster on loopback can only be joined from its own machine, where its ports are taken. */
export async function joinAdvice(self: string, members: readonly MemberView[], tokenFile: string): Promise<string[]> {
  // Any live member can admit a new node.
  const peers = members
    .filter((member) => member.status === 'alive' && member.raft !== 'none')
    .map((member) => objectOf(member.addresses)['peer'])
    .filter((address): address is string => typeof address === 'string' && address !== '')
    .slice(0, addressesMax)
  const join = peers.length > 0 ? shellWord(peers.join(',')) : 'HOST:PORT'
  const start = `  ${self} start --join ${join} --token-file ${shellWord(tokenFile)}`
  const first = parseAddress(peers[0] ?? '')
  if (first === undefined || peers.some((peer) => !isLoopbackHost(parseAddress(peer)?.host ?? '')))
    return [
      'copy the file to the new machine and run:',
      `${start} --listen-peer ADDRESS:6271 --listen-raft ADDRESS:6272`,
      'ADDRESS is an address of the new machine that other nodes can reach',
    ]
  return [
    'the cluster listens on loopback, so run this on its machine:',
    `${start} ${await localFlags(first, members)}`,
    "that node has default settings, and runs none of the servers in the other nodes' files",
    `for a cluster from "quorate dev" or "npm start", this adds an equal node instead: ${self} dev --join`,
  ]
}

/** `dev` and `init` use the first three of every ten ports, so the next three stay free for their nodes. */
async function localFlags({ host, port: peerPort }: Address, members: readonly MemberView[]): Promise<string> {
  const known = new Set(members.flatMap(({ addresses }) => Object.values(objectOf(addresses))))
  for (let port = peerPort + 2; port + 2 <= portMax; port += 10) {
    const addresses = [0, 1, 2].map((offset) => formatAddress({ host, port: port + offset }))
    const dataDir = `data-${port}`
    if (existsSync(dataDir) || addresses.some((each) => known.has(each)) || !(await areFree(addresses))) continue
    const [http, peer, raft] = addresses.map((each) => shellWord(each))
    return `--data-dir ${dataDir} --listen-http ${http} --listen-peer ${peer} --listen-raft ${raft}`
  }
  return '--data-dir DIR --listen-http HOST:PORT --listen-peer HOST:PORT --listen-raft HOST:PORT'
}
