/** `--allow-path` of `init` and `dev`, which sets `registry.allowPaths`. */
import { Option } from 'commander'
import { OperatingError } from '../../../model/operating-error.ts'

export function allowPathOption(): Option {
  const about = 'path that "server add" may give to a sandbox with --read or --write (repeatable)'
  return new Option('--allow-path <path>', about).argParser((value, values: string[] | undefined) => [
    ...(values ?? []),
    value,
  ])
}

/** They stay as written, because an entry's paths are compared with them as written. */
export function allowedPaths(given: readonly string[] = []): string[] {
  const invalid = given.find((each) => each === '' || /\*|\$\{/.test(each))
  if (invalid === undefined) return [...new Set(given)]
  const problem = `--allow-path: expected a path without wildcards or variables, such as /srv/shared, got ${JSON.stringify(invalid)}`
  throw new OperatingError('bad-request', problem)
}
