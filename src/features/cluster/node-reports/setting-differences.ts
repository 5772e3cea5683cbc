import { variableName } from '../../../config/override.ts'
import type { Config } from '../../../config/schema.ts'
import { compareIds, type NodeId } from '../../../model/ids.ts'
import { sha256Hex } from '../../../std/hash.ts'
import type { NamingDifferencesOptions } from './naming-differences.ts'

/** Gossips the settings that should be equal on all nodes, and warns while they differ. */
export class SettingDifferences {
  readonly #self: NodeId
  readonly #gossip: Gossip

  constructor(self: NodeId, gossip: Gossip) {
    this.#self = self
    this.#gossip = gossip
  }

  /** Call at startup and after each reload. */
  publish(config: Config): void {
    for (const { name, valueOf } of settings) this.#gossip.setState(keyPrefix + name, valueOf(config))
  }

  /** Every node gives the same messages. */
  warnings(): string[] {
    const others = this.#gossip
      .members()
      .flatMap(({ node, status }) => (status === 'alive' || status === 'suspect' ? [node] : []))
    const nodes = [...new Set([this.#self, ...others])].sort(compareIds)
    return settings.flatMap(({ name, advice }) => {
      const nodesByValue = new Map<string, string[]>()
      for (const node of nodes) {
        const value = this.#gossip.published(node).state.get(keyPrefix + name)
        if (value !== undefined) nodesByValue.set(value, [...(nodesByValue.get(value) ?? []), node])
      }
      if (nodesByValue.size < 2) return []
      const groups = [...nodesByValue].map(([value, ids]) => `${value} on ${abridged(ids, ', ')}`)
      return [`${name} differs between nodes: ${abridged(groups, '; ')}; ${advice}`]
    })
  }
}

type Gossip = Omit<NamingDifferencesOptions['gossip'], 'onChange'>
type Setting = { readonly name: string; readonly valueOf: (config: Config) => string; readonly advice: string }

const keyPrefix = 'setting.'
const shownMax = 5
const listCharsMax = 120
const guardEffect = 'a registered server runs only on the nodes that allow it'

const settings: readonly Setting[] = [
  {
    name: 'TLS',
    valueOf: ({ tls }) => (tls.certFile === null ? 'disabled' : 'enabled'),
    advice:
      'a node without TLS receives API keys in plain text; set its tls.certFile and tls.keyFile, or replace it with one from "quorate init --add-node"',
  },
  {
    name: 'registry.allowCommands',
    valueOf: ({ registry }) => String(registry.allowCommands),
    advice: adviceOn(['registry', 'allowCommands'], guardEffect),
  },
  ...(['allowPaths', 'allowEnv', 'allowHosts'] as const).map((key): Setting => ({
    name: `registry.${key}`,
    valueOf: ({ registry }) => listText(registry[key]),
    advice: adviceOn(['registry', key], guardEffect),
  })),
  {
    name: 'mcp.builtinTools',
    valueOf: ({ mcp }) => mcp.builtinTools,
    advice: adviceOn(['mcp', 'builtinTools'], "a client's tools depend on the node that it reaches"),
  },
]

/** A node that has joined with only a token has no file to reload. */
function adviceOn(key: readonly string[], effect: string): string {
  return `${effect}; use one value: edit the files and run "quorate config reload --all", or restart a node that has no file with ${variableName(key)} set`
}

/** Order does not matter. A long list is cut and gets a digest, because gossiped state is small. */
function listText(values: readonly string[]): string {
  const text = [...new Set(values)].sort().join(', ')
  return text.length <= listCharsMax
    ? `[${text}]`
    : `[${text.slice(0, listCharsMax)}... #${sha256Hex(text).slice(0, 8)}]`
}

function abridged(items: readonly string[], separator: string): string {
  const more = items.length > shownMax ? ` and ${items.length - shownMax} more` : ''
  return items.slice(0, shownMax).join(separator) + more
}
