/** Compares the versions of Node.js and Python that an upload asks for with those on this node's PATH. */
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { isObject } from '../../../../std/is-object.ts'

export type Versions = (program: 'node' | 'python3') => Promise<string | undefined>

/** `manifest` is that of a bundle, and `project` its `package.json`. */
export async function runtimeWarnings(
  manifest: unknown,
  project: unknown,
  versions = versionOnPath,
): Promise<string[]> {
  const textAt = (value: unknown, ...keys: string[]): string | undefined => {
    const found = keys.reduce((at, key) => (isObject(at) ? at[key] : undefined), value)
    return typeof found === 'string' && /^[ -~]{1,100}$/.test(found) ? found : undefined
  }
  const needs = [
    ['Node.js', 'node', textAt(manifest, 'compatibility', 'runtimes', 'node') ?? textAt(project, 'engines', 'node')],
    // uv fetches the Python that it needs.
    [
      'Python',
      'python3',
      textAt(manifest, 'server', 'type') === 'uv' ? undefined : textAt(manifest, 'compatibility', 'runtimes', 'python'),
    ],
  ] as const
  const warnings = needs.map(async ([name, program, range]) => {
    const version = range === undefined ? undefined : await versions(program)
    if (range === undefined || version === undefined || satisfies(version, range)) return []
    return [
      `it needs ${name} ${range}, and this node has ${version}; install that on the nodes, and name it as the command`,
    ]
  })
  return (await Promise.all(warnings)).flat()
}

const versionOnPath: Versions = (program) =>
  promisify(execFile)(program, ['--version'], { timeout: 10_000 }).then(
    ({ stdout }) => /\d+\.\d+\.\d+/.exec(stdout)?.[0],
    () => undefined,
  )

/** Reads the ranges of npm and of Python. What it cannot read counts as satisfied. */
export function satisfies(version: string, range: string): boolean {
  const have = version.split('.').map(Number)
  return range.split('||').some((alternative) => {
    const terms = alternative.replace(/(\S+) - (\S+)/, '>=$1 <=$2').matchAll(/([<>=!~^]*)\s*v?(\d+(?:\.\d+)*)[^\s,]*/g)
    return Array.from(terms).every(([, operator = '', text = '']) => {
      const want = text.split('.').map(Number)
      const orderIn = (parts: number): number =>
        want.slice(0, parts).reduce((order, part, at) => order || (have[at] ?? 0) - part, 0)
      const order = orderIn(want.length)
      const fixed = { '^': 1, '~': 2, '~=': want.length - 1 }[operator]
      if (fixed !== undefined) return order >= 0 && orderIn(fixed) === 0
      return (
        { '>=': order >= 0, '>': order > 0, '<=': order <= 0, '<': order < 0, '!=': order !== 0 }[operator] ??
        order === 0
      )
    })
  })
}
