/** The error codes, with the meanings that their comments give. */
import { exitCodeOf } from '../../../src/cli/exit-codes.ts'
import { rpcCodes } from '../../../src/mcp/protocol/json-rpc.ts'
import { httpStatus } from '../../../src/model/http-status.ts'
import { errorCodes } from '../../../src/model/operating-error.ts'
import { blocks, code, described, source, table } from './markdown.ts'

export function errorsReference(): string {
  const [errors, rpc] = [source('model/operating-error.ts'), source('mcp/protocol/json-rpc.ts')]
  const codeRows = errorCodes.toSorted().map((name) => {
    const comment = new RegExp(`'${name}', // (.*)`).exec(errors)?.[1]
    const meaning = described(comment, `error code ${name}`, 'a comment at the end of its line')
    return [code(name), httpStatus[name], exitCodeOf[name], meaning]
  })
  const rpcRows = Object.entries(rpcCodes)
    .filter(([, number]) => number > -32_000)
    .map(([name, number]) => {
      const comment = new RegExp(`/\\*\\* (.*) \\*/\\n +${name}:`).exec(rpc)?.[1]
      return [number, described(comment, `JSON-RPC code ${name}`, 'a one-line comment above it')]
    })
  return blocks(
    table(['Code', 'HTTP', 'Exit', 'Meaning'], codeRows),
    '## JSON-RPC codes',
    "A server's own errors reach the client unchanged. Beside the standard codes, Quorate uses these:",
    table(['Code', 'Meaning'], rpcRows),
  )
}
