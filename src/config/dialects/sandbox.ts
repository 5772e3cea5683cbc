/** Translates VS Code's sandbox settings, which apply only with `sandboxEnabled: true`. */
import type { MapEditor } from './editor.ts'

const denyRules = [
  ['filesystem', 'denyRead', 'denyRead'],
  ['filesystem', 'denyWrite', 'denyWrite'],
  ['network', 'deniedDomains', 'denyHosts'],
] as const
const allowRules = [
  ['filesystem', 'allowWrite', 'write'],
  ['network', 'allowedDomains', 'allowHosts'],
] as const

/** `shared`: the file's top-level `sandbox`, whose deny rules apply to every server with `sandboxEnabled`. */
export function translateSandbox(server: MapEditor, shared: MapEditor | undefined): void {
  const sandbox = server.child('sandbox')
  const hasForeignShape = sandbox?.has('filesystem') === true || sandbox?.child('network') !== undefined
  if (server.value('sandboxEnabled') !== true) {
    const isEmpty = sandbox?.names().length === 0
    if (hasForeignShape || (isEmpty && server.has('sandboxEnabled')))
      server.ignore(['sandbox'], "VS Code's rules apply only with sandboxEnabled: true")
    else if (isEmpty) server.set('sandbox', true)
    return
  }
  if (server.value('sandbox') === false)
    return server.reject('sandboxEnabled', 'conflicts with sandbox: false; keep one')
  server.warn('sandboxEnabled', 'unlike in VS Code, the server reads only the paths in sandbox.read and sandbox.write')
  server.remove('sandboxEnabled')
  if (server.value('sandbox') === true) server.remove('sandbox')
  const target = server.section('sandbox')
  if (target === undefined) return
  for (const [section, key, to] of [...allowRules, ...denyRules]) target.child(section)?.move(key, target, to)
  // A rule that is left over is unknown, and reaches the schema.
  for (const section of ['filesystem', 'network'])
    if (target.child(section)?.names().length === 0) target.remove(section)
  for (const [section, key, to] of denyRules) {
    const values = shared?.child(section)?.strings(key)
    if (values !== undefined) target.append(to, values)
  }
}

/** VS Code ignores allow rules in the file's top-level `sandbox` too. */
export function ignoreSharedAllowRules(shared: MapEditor | undefined): void {
  for (const [section, key] of allowRules)
    shared?.child(section)?.ignore([key], 'allow rules apply only in the sandbox of a server; move it there')
}
