/**
 * A fresh key's principal is `key:NAME#TAG`. A condition that compares `principal.id` with `key:NAME` is then false for
 * the very person whom it is about, so a policy that is meant to deny them would let them pass.
 */
import { comparisonsIn } from '../../../../expressions/comparisons.ts'
import { keyNameOf, systemContext } from '../../../../model/identity/principal.ts'

/**
 * One problem for each active key that the condition names by another id, and never by its own. `ids` are the principals
 * of the active keys. That of an invited key ends in `#`, because its tag is not known yet. The condition must compile.
 */
export function misnamedKeys(when: string, ids: readonly string[]): string[] {
  const tests = comparisonsIn(when).flatMap(({ kind, path, value }) =>
    path.join('.') === 'principal.id' && kind !== 'contains' && typeof value === 'string' ? { kind, value } : [],
  )
  // A shorter prefix, such as "key:", is about other keys too.
  const isNamed = (id: string): boolean =>
    tests.some(({ kind, value }) =>
      kind === 'equals' ? value === id : id.startsWith(value) && value.startsWith(`key:${keyNameOf(id)}`),
    )
  return tests.flatMap(({ kind, value }) => {
    if (kind !== 'equals' || value === systemContext.principal?.id) return []
    const name = keyNameOf(value) ?? keyNameOf(`key:${value}`)
    const meant = ids.filter((id) => keyNameOf(id) === name)
    const [id] = meant
    if (id === undefined || meant.some(isNamed)) return []
    const advice = id.endsWith('#') ? `principal.id.startsWith("${id}")` : `"${id}"`
    return `its condition compares principal.id with "${value}", which never matches the key ${name}; write ${advice}`
  })
}
