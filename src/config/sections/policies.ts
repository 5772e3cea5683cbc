/** The `policies` section: rules that deny, hold or check tool calls. */
import { z } from 'zod'
import { expressionProblem } from '../../expressions/for-config.ts'
import { builtinServerName } from '../../model/server/builtin-server.ts'
import { accessNamePattern, builtinRoleNames } from '../../model/identity/principal.ts'
import { filled, oneOf, optionalText, requiredText, structure, text, textList, wholeNumber } from '../keys.ts'
import type { Source } from '../source.ts'
import { hasAuthentication, type AuthConfig } from './auth.ts'

const policiesMax = 1000
/** A node's policies are replicated as one log entry. */
const sectionBytesMax = 1024 * 1024
const variables = ['tool', 'arguments', 'annotations', 'principal']
const isName = (value: string): boolean => accessNamePattern.test(value)

const approval = z.strictObject({
  roles: textList({ about: 'who may decide', expected: 'a list of role names, for example [finance]', test: isName }),
  timeoutMs: wholeNumber({
    default: 3_600_000,
    unit: 'milliseconds',
    min: 100,
    max: 30 * 86_400_000,
    about: 'how long the call waits for a decision',
  }),
})

const check = z.strictObject({
  tool: requiredText({
    about: 'the guard',
    expected: 'one tool name, for example guard__scan',
    test: (value) => /^[^*]+$/.test(value),
  }),
  on: text<'arguments' | 'result'>({
    ...oneOf(['arguments', 'result']),
    default: 'arguments',
    about: 'what the guard sees',
  }),
  timeoutMs: wholeNumber({
    default: 10_000,
    unit: 'milliseconds',
    min: 100,
    max: 600_000,
    about: 'how long the guard may take',
  }),
})

const policy = z.strictObject({
  name: requiredText({
    about: 'name of the policy',
    expected: 'a name of 1 to 64 letters, digits, spaces or . _ @ : / -',
    test: isName,
  }),
  tools: textList({
    ...filled,
    about: 'tools that the policy applies to',
    expected: 'a list of patterns, for example ["git__*"]',
  }),
  when: optionalText({ ...filled, about: 'the condition', expected: 'a CEL expression in quotes' }),
  deny: optionalText({ ...filled, about: 'the reason that the caller gets', expected: 'a message' }),
  approval: structure(approval.nullable().default(null), {
    about: 'holds the call for a person',
    expected: 'a map {roles, timeoutMs}, or {} for the defaults',
  }),
  check: structure(check.nullable().default(null), {
    about: 'asks a guard tool',
    expected: 'a map {tool, on, timeoutMs}',
  }),
  mode: text<'enforce' | 'report'>({
    ...oneOf(['enforce', 'report']),
    default: 'enforce',
    about: 'report only writes audit records',
  }),
})

/** Null leaves the policies that this node declared earlier in force. */
export const policiesSection = structure(z.array(policy).max(policiesMax).nullable().default(null), {
  about: 'rules for tool calls',
  expected: `a list of at most ${policiesMax} entries {name, tools, when, and deny, approval or check}`,
})

export type PolicyConfig = z.output<typeof policy>

export function checkPolicies(
  policies: readonly PolicyConfig[],
  auth: AuthConfig | null,
  source: Pick<Source, 'reject' | 'warn'>,
): void {
  if (Buffer.byteLength(JSON.stringify(policies)) > sectionBytesMax)
    return source.reject(['policies'], `exceeds the limit of ${sectionBytesMax} bytes`)
  const names = new Set<string>()
  for (const [index, each] of policies.entries()) {
    const reject = (message: string, ...keys: (string | number)[]): void =>
      source.reject(['policies', index, ...keys], message)
    if (names.has(each.name)) reject('an earlier policy has the same name; rename one', 'name')
    names.add(each.name)
    if (each.tools.length === 0) reject('names no tools; add tools: ["SERVER__*"], or ["*"] for all', 'tools')
    for (const [at, pattern] of each.tools.entries())
      if (/^\s|\s$|,\s*\S*__|^!/.test(pattern))
        reject('expected one pattern per item, without a leading "!" or outer spaces; only * is special', 'tools', at)
    if ([each.deny, each.approval, each.check].filter((action) => action !== null).length !== 1)
      reject('set exactly one of deny, approval and check')
    const problem = each.when === null ? null : expressionProblem(each.when, variables)
    if (problem !== null) reject(problem, 'when')
    if (each.check?.tool.startsWith(`${builtinServerName}__`))
      reject('a built-in tool cannot be a guard', 'check', 'tool')
    if (auth === null || !hasAuthentication(auth)) continue
    for (const role of each.approval?.roles ?? [])
      if (!builtinRoleNames.includes(role) && !Object.hasOwn(auth.roles, role))
        source.warn(['policies', index, 'approval', 'roles'], `this file does not define the role "${role}"`)
  }
}
