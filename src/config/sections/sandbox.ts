/** The `sandbox` key of a stdio server. */
import { z } from 'zod'
import { oneOf, optionalBytes, structure, text, textList } from '../keys.ts'
import type { SandboxSettings } from '../../model/server/sandbox.ts'

export const pathList = {
  expected: 'a list of paths without wildcards, for example [/srv/notes]',
  test: (value: string) => value !== '' && !/[*\0]/.test(value),
}

export const hostList = {
  expected: 'a list of hosts without a scheme, for example [api.example.org, "*.example.org", "db.example.org:8443"]',
  test: (value: string) => /^(?:\*|(?:(?:\*\.)?[\w-]+(?:\.[\w-]+)*|\[[\da-f:.]+\])(?::\d{1,5})?)$/i.test(value),
}

/** Each path costs a mount and a file descriptor at the start. */
const pathsMax = 256

const settings = z
  .strictObject({
    read: textList({ about: 'paths that the server may read', ...pathList }),
    write: textList({ about: 'paths that the server may read and write', ...pathList }),
    denyRead: textList({ about: 'paths to hide within read and write', ...pathList }),
    denyWrite: textList({ about: 'paths to keep read-only within write', ...pathList }),
    network: text<SandboxSettings['network']>({
      default: 'proxy',
      about: "a filtering proxy, or the node's network",
      ...oneOf(['proxy', 'host']),
    }),
    allowHosts: textList({ about: 'hosts that the proxy connects to', ...hostList }),
    denyHosts: textList({ about: 'exceptions from allowHosts', ...hostList }),
    memory: optionalBytes({ min: 2 ** 24, max: 2 ** 50, about: "memory limit of the server's processes together" }),
  })
  .superRefine(({ read, write, denyRead, denyWrite, network, allowHosts, denyHosts }, context) => {
    const reject = (message: string): void => context.addIssue({ code: 'custom', message })
    if (network === 'host' && allowHosts.length + denyHosts.length > 0)
      reject('network: host cannot filter hosts; remove it, or remove allowHosts and denyHosts')
    if ([read, write, denyRead, denyWrite].flat().length > pathsMax)
      reject(`at most ${pathsMax} paths are allowed; name their parent directories`)
  })

const fromFlag = (value: unknown): unknown => (value === true ? {} : value === false ? null : value)

export const sandboxKey = structure(z.preprocess(fromFlag, settings.nullable()).default(null), {
  about: 'confines command with bubblewrap',
  expected: 'true, false or a map such as {read: [./notes], allowHosts: [api.example.org], memory: 512MiB}',
})
