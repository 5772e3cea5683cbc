/** Changes V8's flags while the process runs. A flag that the operator has given to Node.js keeps its value. */
import { setFlagsFromString } from 'node:v8'

/** Whether the command line or NODE_OPTIONS has the flag. V8 accepts underscores for hyphens. */
export function isFlagGiven(name: string): boolean {
  const given = [...process.execArgv, process.env['NODE_OPTIONS'] ?? ''].join(' ')
  return given.replaceAll('_', '-').includes(`--${name}`)
}

export function setFlagUnlessGiven(name: string, value: number | false): void {
  if (!isFlagGiven(name)) setFlagsFromString(value === false ? `--no-${name}` : `--${name}=${value}`)
}
