import { unescape } from 'node:querystring'
import { inputPrefix, isSecretName, redacted, redactText } from '../../model/secrets.ts'
import type { ConfiguredServer } from '../../model/configured-server.ts'
import type { Environment } from './stdio/environment.ts'

/**
 * Masks a server's configured values in its output, because they may be secrets and servers often print their
 * environment. Short values are left alone: they are not secrets, and masking `1` would garble everything.
 */
export function makeMask(link: ConfiguredServer['link'], nodeEnv: Environment = process.env): (text: string) => string {
  if (link.kind === 'in-process') return redactText
  const values =
    link.kind === 'stdio'
      ? [...Object.values(link.env), ...secretArguments(link.args), ...unnamedSecrets(link.args, nodeEnv)]
      : Object.values(link.headers)
  const secrets = values
    .flatMap(withParts)
    .filter((value) => value.length >= secretLengthMin)
    .sort((a, b) => b.length - a.length)
  return (text) => redactText(secrets.reduce((masked, secret) => masked.replaceAll(secret, redacted), text))
}

/** stderr is masked line by line, which splits a PEM key, and servers print a token without its scheme. */
function withParts(value: string): string[] {
  return [
    ...new Set([value, ...value.split('\n').map((line) => line.trim().replace(/^(?:Bearer|Basic|Token) +/i, ''))]),
  ]
}

/** The values of `--token VALUE`, `--token=VALUE`, `TOKEN=VALUE` and `X-Api-Key: VALUE`. */
function secretArguments(args: readonly string[]): string[] {
  return args.flatMap((arg, at) => {
    const [, name, value = args[at + 1]] =
      /^--?([\w.-]+)(?:=(.*))?$/s.exec(arg) ?? /^([\w.-]+)[=:]\s*(.*)$/s.exec(arg) ?? []
    return name !== undefined && value !== undefined && isSecretName(name) ? [value] : []
  })
}

/** Secrets without a flag to name them: values of the node's secret variables, URL passwords and generated tokens. */
function unnamedSecrets(args: readonly string[], nodeEnv: Environment): string[] {
  const variables = Object.entries(nodeEnv).flatMap(([name, value = '']) =>
    name !== 'PWD' && (isSecretName(name) || name.startsWith(inputPrefix)) ? [value] : [],
  )
  return args.flatMap((arg) => {
    const [, password = ''] = /:\/\/[^:/@\s]*:([^/\s]+)@/.exec(arg) ?? []
    const isPath = /^(?:[.~]{0,2}|[a-z]:)[/\\]/i.test(arg)
    const tokens = isPath ? [] : (arg.match(/[\w+-]{20,}/g) ?? []).filter(looksGenerated)
    return [...variables.filter((value) => arg.includes(value)), password, unescape(password), ...tokens]
  })
}

/** Short lower-case words joined by separators are a name, such as that of a package. */
function looksGenerated(message: string): boolean {
  return /\d/.test(message) && /[a-z]/i.test(message) && /[A-Z]|[a-z\d]{12}/.test(message)
}

const secretLengthMin = 8
