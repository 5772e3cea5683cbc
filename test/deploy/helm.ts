/** Renders a chart with the real `helm`. */
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { parseAllDocuments } from 'yaml'

export const chart = 'examples/deploy/helm/quorate'

export async function helm(args: readonly string[], values: object = {}): Promise<string> {
  const env = { PATH: process.env['PATH'], KUBECONFIG: '/dev/null', KUBECACHEDIR: '/dev/null' }
  const running = promisify(execFile)('helm', [...args, '--values', '-'], { env })
  running.child.stdin?.end(JSON.stringify(values))
  return (await running).stdout
}

/** By `KIND/NAME`. */
export function objectsOf(text: string) {
  const objects = parseAllDocuments(text).flatMap((each) => each.toJS() ?? [])
  return Object.fromEntries(objects.map((object) => [`${object.kind}/${object.metadata.name}`, object]))
}
