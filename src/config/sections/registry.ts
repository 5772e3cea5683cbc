/** The `registry` section: limits on server definitions that arrive through the API. */
import { z } from 'zod'
import { flagOr, textList } from '../keys.ts'
import { pathList } from './sandbox.ts'

export const registrySection = z.strictObject({
  allowCommands: flagOr('sandboxed', {
    default: false,
    about: 'accept and run stdio commands registered through the API',
  }),
  allowPaths: textList({ about: 'host paths that the sandbox of a registered server may name', ...pathList }),
  allowEnv: textList({
    about: 'environment variables that registered servers may refer to',
    expected: 'a list of variable names, for example [SEARCH_TOKEN]',
    test: (value) => /^[A-Za-z_]\w*$/.test(value),
  }),
  allowHosts: textList({
    about: 'hosts that registered servers may connect to; empty allows any',
    expected: 'a list of host names, for example [mcp.example.org]',
    test: (value) => /^\S+$/.test(value) && !value.includes('://'),
  }),
})
