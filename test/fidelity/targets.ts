/** Runs a scenario against one target and returns its clients' transcripts in opening order. */
import { ScriptedClient } from './scripted-client.ts'
import type { Line } from './scripted-client.ts'
import type { Scenario } from './script.ts'
import type { WireEvents, Wire } from './wires.ts'

export type Target = {
  readonly name: string
  readonly connect: (events: WireEvents) => Wire
  /** As in ClientOptions. */
  readonly prefix?: string
}

let runs = 0

export async function play(scenario: Scenario, target: Target): Promise<readonly Line[][]> {
  const clients: ScriptedClient[] = []
  let opened = 0
  runs += 1
  const run = `r${String(runs).padStart(5, '0')}`
  try {
    await scenario.run(async (options = {}) => {
      const { connect, prefix = '' } = target
      const at = opened
      opened += 1
      const client = await ScriptedClient.open({ connect, prefix, run, ...options })
      clients[at] = client
      return client
    })
    return clients.map((client) => client.transcript)
  } catch (cause) {
    const transcripts = clients.map((client, at) =>
      client.transcript.map((line) => `client ${at}: ${textOf(line)}`).join('\n'),
    )
    throw new Error(`${target.name}: ${String(cause)}\n${transcripts.join('\n')}`, { cause })
  } finally {
    await Promise.all(clients.map((client) => client.close()))
  }
}

function textOf({ stream, text }: Line): string {
  return `${stream}: ${text.slice(0, 1000)}`
}
