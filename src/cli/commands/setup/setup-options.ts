/** The options that `init`, `create` and `join` share. */
import { pastedHint } from '../../../config/document/pasted.ts'
import { labelLengthMax, labelsMax } from '../../../model/cluster/label-limits.ts'
import { certifiableHost, parseIp } from '../../../model/hosts.ts'
import { isNodeId, type NodeId } from '../../../model/ids.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { wholeNumberOption } from '../../command.ts'
import { itemsOf } from '../../lists.ts'

export const usualPort = 6270
/** A node takes this port and the next two. */
const portMax = 65_533

export function hostList(flag: string, text: string): string[] {
  return itemsOf(text).map((entry) => {
    const host = certifiableHost(entry)
    if (host !== null && parseIp(host)?.range() !== 'unspecified') return host
    throw badUsage(`${flag}: expected a reachable host name or IP address without a port, got ${JSON.stringify(entry)}`)
  })
}

export function oneHost(text: string): string {
  const [host, ...others] = hostList('--host', text)
  if (host === undefined || others.length > 0) throw badUsage('--host takes the one name or address of this machine')
  return host
}

export function firstPort(text: string): number {
  const port = wholeNumberOption('--port', text, 1)
  if (port > portMax) throw badUsage(`--port must be at most ${portMax}, because a node also takes the next two`)
  return port
}

export function checkedNodeId(id: string): NodeId {
  if (isNodeId(id) && /^\w/.test(id)) return id
  throw badUsage('--node-id must have 1 to 64 characters from A-Z a-z 0-9 . _ -, and start with a letter or digit')
}

export function checkedClusterName(name: string): string {
  if (isNodeId(name)) return name
  throw badUsage('--name must have 1 to 64 characters from A-Z a-z 0-9 . _ -')
}

/** What the node could not read back from its file: a variable, an unusual space, invalid UTF-8 or a forbidden key. */
const unreadableLabel = /\$\{|[^\S ]|\uFFFD|^__proto__=/

export function checkedLabels(given: readonly string[]): Record<string, string> {
  if (given.length > labelsMax) throw badUsage(`a node can have at most ${labelsMax} labels`)
  const pairs = given.map((text): [string, string] => {
    const [, name = '', value = ''] = /^([\w./-]+)=(.+)$/.exec(text) ?? []
    if (name === 'node') throw badUsage('the label "node" is the id of the node; set that with --node-id')
    if (name !== '' && !unreadableLabel.test(text) && Math.max(name.length, value.length) <= labelLengthMax)
      return [name, value]
    throw badUsage(
      `--label: expected NAME=VALUE, such as zone=eu, of up to ${labelLengthMax} characters each, got ${JSON.stringify(text)}${pastedHint(text)}`,
    )
  })
  return Object.fromEntries(pairs)
}

export function badUsage(message: string): OperatingError {
  return new OperatingError('bad-request', message)
}
