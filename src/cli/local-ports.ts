/** Finds out whether a node could listen on an address of this machine. */
import { parseAddress } from '../model/addresses.ts'
import { connectOnce } from '../net/peers/connect-once.ts'

const connectTimeoutMs = 1000

/** Connects instead of listening, which could take the port from a node that is starting. */
export async function isTaken(address: string): Promise<boolean> {
  const parsed = parseAddress(address)
  return parsed !== undefined && 'from' in (await connectOnce(parsed.host, parsed.port, connectTimeoutMs))
}

export async function areFree(addresses: readonly string[]): Promise<boolean> {
  return !(await Promise.all(addresses.map(isTaken))).includes(true)
}
