/**
 * Expands `${NAME}`, `${NAME:-default}` and the variables of VS Code and Cursor. A default may hold further references,
 * as in a shell. `$${` is a literal `${`.
 */
import { mayReferToCredentials, referenceProblem } from './credential-references.ts'
import type { Path } from './document/tree.ts'
import { packageReference, packageVariable } from '../model/server/package.ts'
import { inputPrefix } from '../model/secrets.ts'
import { volumeReference, volumeVariable } from '../model/server/volume.ts'
import { homedir } from 'node:os'
import path from 'node:path'

export type Environment = Readonly<Record<string, string | undefined>>

export type VariableScope = {
  readonly env: Environment
  /** If set, only these variables can be used, and nothing else about the host is revealed. */
  readonly allowed?: readonly string[]
  /** Whether the text may refer to the server's volume or upload. Such a reference stays unexpanded. */
  readonly allowsVolume?: boolean
}

export type Expansion = {
  /** Unresolved references stay as written. */
  readonly text: string
  readonly names: readonly string[]
  readonly errors: readonly string[]
}

const nestingMax = 8

const escapedCredential = /^\$\$\{(?:credential|personal):[\w.-]+\}$/

const editorVariables = new Map<string, () => string>([
  ['workspaceFolder', () => process.cwd()],
  ['workspaceRoot', () => process.cwd()],
  ['cwd', () => process.cwd()],
  ['workspaceFolderBasename', () => path.basename(process.cwd())],
  ['userHome', homedir],
  ['pathSeparator', () => path.sep],
  ['/', () => path.sep],
])

/** References to stored credentials stay unexpanded and keep their escapes. `at` is the path of the key. */
export function expand(template: string, { env, allowed, allowsVolume }: VariableScope, at: Path = []): Expansion {
  const names: string[] = []
  const errors: string[] = []
  const expandPart = (start: number, end: number, depth: number): string =>
    replaceReferences(template.slice(start, end), (reference, offset) => valueOf(reference, start + offset, depth))
  function valueOf(reference: string, offset: number, depth: number): string {
    if (reference.startsWith('$$'))
      return mayReferToCredentials(at) && escapedCredential.test(reference) ? reference : reference.slice(1)
    const fail = (error: string): string => {
      errors.push(error)
      return reference
    }
    const [, kind, credential = ''] = /^\$\{(credential|personal):(.*)\}$/s.exec(reference) ?? []
    if (kind !== undefined) {
      const problem = referenceProblem(kind, credential, at, template.slice(0, offset))
      return problem === null ? reference : fail(problem)
    }
    const [, input, variable, fallback] =
      /^\$\{(?:input:([\w ./@-]+)|(?:env:)?([A-Za-z_]\w*|\/))(?::-(.*))?\}$/s.exec(reference) ?? []
    const name = input === undefined ? variable : inputPrefix + input.toUpperCase().replaceAll(/\W/g, '_')
    // The reference is not quoted, because it may be part of a password.
    if (name === undefined)
      return fail('unsupported variable reference; write ${NAME} or ${NAME:-default}, or $${ for a literal ${')
    if (name === volumeVariable)
      return allowsVolume ? volumeReference : fail(`${name} works only in the args, env and cwd of a server`)
    if (name === packageVariable && allowsVolume && at[2] !== 'cwd') return packageReference
    if (allowed?.includes(name) === false)
      return fail(`environment variable ${name} is not listed in registry.allowEnv${nodeExpands(name)}`)
    names.push(name)
    const value = Object.hasOwn(env, name) ? env[name] : undefined
    if (!value && fallback !== undefined) {
      if (depth === nestingMax) return fail(`defaults are nested more than ${nestingMax} levels deep`)
      const end = offset + reference.length - 1
      return expandPart(end - fallback.length, end, depth + 1)
    }
    const result = value ?? editorVariables.get(name)?.()
    if (result !== undefined) return result
    if (input !== undefined) return fail(`input "${input}" has no value; set the environment variable ${name}`)
    if (allowed !== undefined) return fail(`environment variable ${name} is not set on this node${nodeExpands(name)}`)
    return fail(`environment variable ${name} is not set; set it, or write \${${name}:-default}`)
  }
  return { text: expandPart(0, template.length, 0), names, errors }
}

/** An unclosed reference extends to the end of the text. */
function replaceReferences(text: string, replace: (reference: string, offset: number) => string): string {
  const pattern = /\$?\$\{[^}]*\}?/g
  let result = ''
  let done = 0
  for (let found = pattern.exec(text); found !== null; found = pattern.exec(text)) {
    const { 0: head, index } = found
    if (!head.startsWith('$$') && head.includes(':-')) pattern.lastIndex = closingOf(text, index)
    result += text.slice(done, index) + replace(text.slice(index, pattern.lastIndex), index)
    done = pattern.lastIndex
  }
  return result + text.slice(done)
}

/** The position after the brace that closes the reference at `start`, or the end of the text. */
function closingOf(text: string, start: number): number {
  let open = 0
  for (const { 0: mark, index } of text.slice(start).matchAll(/\$\{|\}/g))
    if ((open += mark === '}' ? -1 : 1) === 0) return start + index + 1
  return text.length
}

/** An entry from the API was written on another machine, where the variable may well be set. */
function nodeExpands(name: string): string {
  const credential = name.toLowerCase().replaceAll('_', '-')
  return `; each node expands it from its own environment, not from your shell; to store the value in the cluster, run "quorate credential set ${credential}" and write \${credential:${credential}}`
}
