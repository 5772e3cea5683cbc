/** Keys of other orchestrators whose unit or place differs here, and the line to write instead. */

type Line = { readonly within?: string; readonly text: (value: unknown) => string }

const unitMs: Readonly<Record<string, number>> = { '': 1000, s: 1000, m: 60_000, h: 3_600_000 }

/** Those orchestrators count seconds. */
export function durationLine(key: string, value: unknown): string {
  const [, amount = '30', unit = ''] = /^(\d+(?:\.\d+)?) ?([smh]?)$/.exec(String(value)) ?? []
  return `${key}: ${Math.round(Number(amount) * (unitMs[unit] ?? 1000))}`
}

const priorityLine: Line = { text: (value) => `priority: ${typeof value === 'number' ? value : 1}` }

const lines: ReadonlyMap<string, Line> = new Map([
  ['health_check_interval', { within: 'healthCheck', text: (value) => durationLine('intervalMs', value) }],
  ['recovery_timeout', { within: 'circuitBreaker', text: (value) => durationLine('recoveryTimeoutMs', value) }],
  ['resource_aware', { within: 'loadBalancing', text: () => 'strategy: resource_aware' }],
  ['max_duration', { text: (value) => durationLine('timeoutMs', value) }],
  ['failover_priority', { text: () => 'fallback: [SECOND, THIRD]' }],
  ['resolution_priority', priorityLine],
])

const places: Readonly<Record<string, string>> = {
  failover_priority: ' on the first server, with the names of the others in order',
  max_duration: ' on the tool or server',
  resolution_priority: ' on the server',
}

/** Undefined for any other key. `section` is the name of the map that holds it. */
export function lineInsteadOf(name: string, value: unknown, section: unknown): string | undefined {
  const line = lines.get(name)
  if (line === undefined) return undefined
  const { within = section, text } = line
  return `write "${within === section ? text(value) : `${String(within)}: { ${text(value)} }`}"${places[name] ?? ''} instead`
}
