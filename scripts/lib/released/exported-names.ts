/** The values and types that the package exports, with their members, as the compiler sees them. */
import { API, SymbolFlags, type Checker, type Symbol, type Type } from 'typescript/sync'
import type { Checkout } from './checkout.ts'

export function exportedNames(checkout: Checkout): string[] {
  const { exports = {} } = JSON.parse(checkout.read('package.json'))
  const api = new API({ cwd: checkout.root })
  try {
    const [{ program, checker }] = api
      .createSnapshot({ openProjects: [checkout.pathOf('tsconfig.json')] })
      .getProjects()
    return Object.entries<Record<string, string>>(exports).flatMap(([entry, { 'quorate-source': file }]) => {
      if (file === undefined) return []
      const module = checker.getSymbolAtLocation(program.getSourceFile(checkout.pathOf(file)))
      return checker.getExportsOfModule(module).flatMap((each) => namesOf(checker, each, `quorate${entry.slice(1)}`))
    })
  } finally {
    api.close()
  }
}

function namesOf(checker: Checker, exported: Symbol, entry: string): string[] {
  const { name } = exported
  const symbol = exported.flags & SymbolFlags.Alias ? checker.getAliasedSymbol(exported) : exported
  const meanings = {
    value: symbol.flags & SymbolFlags.Value ? checker.getTypeOfSymbol(symbol) : undefined,
    type: symbol.flags & SymbolFlags.Type ? checker.getDeclaredTypeOfSymbol(symbol) : undefined,
  }
  return Object.entries(meanings).flatMap(([meaning, type]) =>
    type === undefined
      ? []
      : [`export ${meaning} of ${entry}: ${name}`, ...membersOf(checker, type, `member ${name}`, 2)],
  )
}

/** Leaves out private members, and those of the language and of other packages. */
function* membersOf(checker: Checker, type: Type, place: string, depth: number): Generator<string> {
  for (const variant of type.isUnionType() ? type.getTypes() : [type]) {
    if (!variant.isObjectType() && !variant.isIntersectionType()) continue
    for (const member of checker.getPropertiesOfType(variant)) {
      const isOwn = member.declarations.some(({ path }) => !/\.d\.[cm]?ts$/.test(path))
      if (!isOwn || /[#@]/.test(member.name)) continue
      yield `${place}: ${member.name}`
      if (depth > 1) yield* membersOf(checker, checker.getTypeOfSymbol(member), `${place}.${member.name}`, depth - 1)
    }
  }
}
