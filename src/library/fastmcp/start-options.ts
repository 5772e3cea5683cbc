import type { HttpOptions, StartOptions } from '../server/types.ts'

/**
 * Fills in what the program leaves open from its command line, and then from `FASTMCP_*` variables, as fastmcp does.
 */
export function withRuntimeOptions(
  given: StartOptions,
  { argv, env }: Pick<NodeJS.Process, 'argv' | 'env'>,
): StartOptions {
  const setting = (flag: string): string | undefined => {
    const at = argv.indexOf(`--${flag}`, 2)
    return (
      (at === -1 ? undefined : argv[at + 1]) ?? (env[`FASTMCP_${flag.replace('-', '_').toUpperCase()}`] || undefined)
    )
  }
  const transport = given.transportType ?? setting('transport') ?? 'stdio'
  const transportType = (transport === 'http-stream' ? 'httpStream' : transport) as 'stdio' | 'httpStream'
  if (transportType !== 'httpStream') return { ...given, transportType }
  const http = given.httpStream
  const port = http?.port ?? setting('port')
  if (port !== undefined && !/^\d+$/.test(String(port)))
    throw new RangeError(`the port must be a number, not ${JSON.stringify(String(port))}`)
  const httpStream = {
    ...http,
    port: port === undefined ? undefined : Number(port),
    host: http?.host ?? setting('host'),
    endpoint: http?.endpoint ?? setting('endpoint'),
    basePath: http?.basePath ?? setting('base-path'),
    stateless: http?.stateless ?? setting('stateless') === 'true',
  }
  return { ...given, transportType, httpStream: httpStream as HttpOptions }
}
