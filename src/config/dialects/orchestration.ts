/** Translates the `orchestration` section as other orchestrators spell it. */
import { namesUnder } from '../schema.ts'
import type { MapEditor } from './editor.ts'
import { durationLine, lineInsteadOf } from './foreign-keys.ts'

const pythonLevels = new Map([
  ['warning', 'warn'],
  ['critical', 'error'],
])
const policyNames = ['loadBalancing', 'healthCheck', 'circuitBreaker', 'retry']

export function normalizeOrchestration(root: MapEditor): void {
  const section = root.child('orchestration')
  if (section === undefined) return
  normalizeKeys(section, ['orchestration'])
  for (const name of policyNames) normalizeKeys(section.child(name), ['orchestration', name])
  section.ignore(['consensus'], 'Quorate always uses Raft, and the quorum is a majority of the voters')
  section.ignore(['enable_logging'], 'logging is always on; set log.level to reduce it')

  const failFast = section.value('failFast')
  if (typeof failFast === 'boolean') {
    section.remove('failFast')
    for (const name of ['connect', 'gather']) section.section('failFast')?.set(name, failFast)
  }
  const level = section.value('log_level')
  if (typeof level === 'string') {
    section.set('log_level', pythonLevels.get(level.toLowerCase()) ?? level.toLowerCase())
    section.move('log_level', root.section('log'), 'level')
  }
}

/** A server's own policies, and keys in its free-form maps that look like settings. */
export function normalizeServerPolicies(server: MapEditor): void {
  for (const name of policyNames) {
    server.rename(
      name.replace(/[A-Z]/, (letter) => `_${letter.toLowerCase()}`),
      name,
    )
    normalizeKeys(server.child(name), ['orchestration', name])
  }
  const tools = server.child('tools')
  for (const owner of [server.child('placement'), ...(tools?.names().map((name) => tools.child(name)) ?? [])]) {
    const amounts = owner?.child('resources')
    if (!amounts?.has('max_duration')) continue
    amounts.reject(
      'max_duration',
      `is no resource; ${lineInsteadOf('max_duration', amounts.value('max_duration'), '')}`,
    )
    amounts.remove('max_duration')
  }
  const metadata = server.child('metadata')
  for (const name of ['resolution_priority', 'failover_priority'])
    if (metadata?.has(name)) metadata.warn(name, `has no effect; ${lineInsteadOf(name, metadata.value(name), '')}`)
}

/** Accepts snake_case names, and durations without the `Ms` suffix. */
function normalizeKeys(section: MapEditor | undefined, path: readonly string[]): void {
  if (section === undefined) return
  const known = namesUnder(path)
  for (const name of section.names()) {
    const camel = name.replaceAll(/_([a-z])/g, (_, letter: string) => letter.toUpperCase())
    if (known.includes(camel)) section.rename(name, camel)
    else if (known.includes(`${camel}Ms`)) {
      const value = section.value(name)
      if (typeof value === 'number' && value < 500)
        section.reject(
          name,
          `${value} could mean seconds or milliseconds; write "${durationLine(`${camel}Ms`, value)}" for ${value} seconds`,
        )
      else {
        section.warn(name, `read as milliseconds; use ${camel}Ms to be explicit`)
        section.rename(name, `${camel}Ms`)
      }
    }
  }
}
