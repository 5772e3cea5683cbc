/** Reads the addresses of a machine's network interfaces. */
import { networkInterfaces, type NetworkInterfaceInfo } from 'node:os'
import { parseIp } from '../../../model/hosts.ts'

type InterfaceAddress = Pick<NetworkInterfaceInfo, 'address' | 'family' | 'internal'>
/** By the name of the interface. */
export type Interfaces = Readonly<Record<string, readonly InterfaceAddress[] | undefined>>

/** Null if the system does not tell, as under a systemd unit that forbids netlink sockets. */
export function machineInterfaces(): Interfaces | null {
  try {
    return networkInterfaces()
  } catch {
    return null
  }
}

/** Other machines cannot reach the bridges of containers and virtual machines. */
const localBridges = /^(?:docker|br-|virbr|podman|cni|flannel|lxcbr|lxdbr|vboxnet|vmnet)/

/** The addresses at which other machines may reach this one. IPv6 counts only without IPv4. */
export function externalAddresses(interfaces: Interfaces): { readonly address: string; readonly name: string }[] {
  const usable = Object.entries(interfaces)
    .filter(([name]) => !localBridges.test(name))
    .flatMap(([name, addresses = []]) => addresses.map((each) => ({ ...each, name })))
    .filter(({ internal, address }) => !internal && parseIp(address)?.range() !== 'linkLocal')
  const ipv4 = usable.filter(({ family }) => family === 'IPv4')
  return ipv4.length > 0 ? ipv4 : usable
}
