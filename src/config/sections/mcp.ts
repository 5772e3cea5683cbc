/** The `mcp` section: what MCP clients see. */
import { z } from 'zod'
import { namings, type Naming } from '../../model/server/naming.ts'
import { clientSessionsMax, sessionIdleMaxMs, sessionIdleMinMs } from '../../model/session-limits.ts'
import { flag, oneOf, text, textList, wholeNumber } from '../keys.ts'

export const mcpSection = z.strictObject({
  naming: text<Naming>({
    default: 'always',
    about: 'when /mcp prefixes tools and prompts with the server name',
    ...oneOf(namings),
  }),
  eras: textList({
    about: 'the protocol eras that clients may use; empty means both',
    ...oneOf(['legacy', 'modern']),
    expected: 'a list with legacy, modern or both, for example [modern]',
  }),
  sessionsMax: wholeNumber({
    default: 10_000,
    unit: 'sessions',
    min: 1,
    max: clientSessionsMax,
    about: 'cluster-wide session limit',
  }),
  sessionIdleMs: wholeNumber({
    default: 1_800_000,
    unit: 'ms',
    min: sessionIdleMinMs,
    max: sessionIdleMaxMs,
    about: 'session idle timeout',
  }),
  instructionsMax: wholeNumber({
    default: 4096,
    unit: 'characters',
    min: 1000,
    max: 1_000_000,
    about: "the length that the servers' instructions share on a combined endpoint",
  }),
  builtinTools: text<'off' | 'read' | 'all'>({
    default: 'off',
    about: 'which built-in tools MCP clients get',
    ...oneOf(['off', 'read', 'all']),
  }),
  planningTools: flag({ default: false, about: 'add the built-in tools that draft, plan and execute workflows' }),
})
