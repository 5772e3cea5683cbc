/**
 * Records of calls must not keep arguments that are declared secret: those that a tool's schema marks `writeOnly`, and
 * any argument of a run that has secret inputs. This file finds them.
 */
import { splitSecrets } from '../../features/workflows/definition/secret-inputs.ts'
import type { Call } from '../../mcp/calls/call.ts'
import { parseObject } from '../../mcp/protocol/json-rpc.ts'
import { redacted } from '../../model/secrets.ts'
import { isObject } from '../../std/is-object.ts'
import type { Parts } from '../parts.ts'

type ToolCall = { readonly call: Call; readonly tool: string | null }

export type SecretArguments = {
  /** Any argument may then hold a secret input, or a value that was computed from one. */
  readonly hasRunSecrets: (call: Call) => boolean
  readonly hasWriteOnlyArgument: (subject: ToolCall) => boolean
  readonly writeOnlyValues: (subject: ToolCall, given: unknown) => unknown[]
  /** The arguments with a placeholder in place of each value that may be a declared secret. */
  readonly withoutDeclared: (subject: ToolCall, given: unknown) => unknown
}

export function secretArgumentsOf({ storedCredentials }: Parts<'storedCredentials'>): SecretArguments {
  const hasRunSecrets = ({ context }: Call): boolean => context?.hasRunSecrets === true
  const definitionOf = ({ call, tool }: ToolCall): string =>
    storedCredentials.listings
      .catalogOf(call.context)
      .servers.get(call.server)
      ?.tools.find(tool ?? '')?.text ?? ''
  const hasWriteOnlyArgument = (subject: ToolCall): boolean => /"writeOnly"\s*:\s*true/.test(definitionOf(subject))

  function withoutDeclared(subject: ToolCall, given: unknown): unknown {
    if (hasRunSecrets(subject.call)) return namesOnly(given)
    return hasWriteOnlyArgument(subject) ? split(subject, given).shown : given
  }

  function split(subject: ToolCall, given: unknown): ReturnType<typeof splitSecrets> {
    const inputs = parseObject(definitionOf(subject))?.['inputSchema']
    try {
      return isObject(inputs) ? splitSecrets({ inputs }, given) : { shown: given, secrets: [] }
    } catch {
      // A server's malformed schema must not cost the call its record.
      return { shown: namesOnly(given), secrets: [given] }
    }
  }
  return { hasRunSecrets, hasWriteOnlyArgument, withoutDeclared, writeOnlyValues: (...call) => split(...call).secrets }
}

function namesOnly(given: unknown): unknown {
  return isObject(given) ? Object.fromEntries(Object.keys(given).map((name) => [name, redacted])) : redacted
}
