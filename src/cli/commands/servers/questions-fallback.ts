/**
 * By default, a new stateless server has a further process for clients that can answer questions. The CLI has a node try
 * a second process, and takes the default back if that does not start. The server may then act without its
 * confirmations. Here somebody reads that warning, so any failure counts; a node by itself needs a clearer sign
 * (process-conflicts.ts).
 */
import { serverProbe, serverUpdate, serves, type serverShow } from '../../../features/servers/management/operations.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { View } from '../../../operations/operation.ts'
import { onward } from '../../command.ts'
import { withProgressLine } from '../../printers/progress-line.ts'
import { oneLine, warn } from '../../printers/terminal.ts'
import { mayInvoke } from './server-defaults.ts'
import { settled } from './server-rollout.ts'
import type { ServerInvocation } from './server.ts'

type Server = View<typeof serverShow.output>

/** Returns the server as it is afterwards. */
export async function checkSecondProcess(invocation: ServerInvocation, server: Server): Promise<Server> {
  const { terminal, client, options, name, newEntry } = invocation
  const { questions, isolation } = server.definition ?? {}
  const isDefault = newEntry !== undefined && newEntry['questions'] === undefined
  if (!isDefault || questions !== true || isolation !== 'shared' || !serves(server)) return server
  if (!(await mayInvoke(client, serverProbe))) return server
  const setting = (isOn: boolean): string =>
    onward(terminal, options, `server update ${name} --set questions=${isOn} --force`)
  try {
    const { failure } = await withProgressLine(terminal, (show) => {
      show('checking that a second process starts')
      return client.call(serverProbe, { name })
    })
    if (failure === null) return server
    await client.call(serverUpdate, { name, questions: false, force: true })
    const effect = 'gets "questions: false", because it allows only one process'
    const warning = oneLine(`server ${name} ${effect}: ${failure}; if it does allow several, run: ${setting(true)}`)
    warn(terminal, warning)
    invocation.onFallback?.(warning)
  } catch (error) {
    // The server has been added and runs, so the command succeeds.
    if (!(error instanceof OperatingError) || terminal.interrupted.aborted) throw error
    const advice = `if it allows only one, run: ${setting(false)}`
    warn(terminal, oneLine(`cannot check a second process of server ${name}: ${error.message}; ${advice}`))
    return server
  }
  return settled(invocation)
}
