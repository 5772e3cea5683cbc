/** Reads a variable that a person has typed or pasted as `NAME=VALUE`. The dashboard imports this file. */

const quoted = /^(["'])(.*)\1$/s
const exportWord = /^\s*export\s+(?=\S)/

export const isExported = (name: string): boolean => exportWord.test(name)

/** The variable without the `export` and the quotes that it has in a shell script or a `.env` file. */
export function withoutShellSyntax([name, value]: readonly [string, string]): [name: string, value: string] {
  const [, quote = '', inner = value] = quoted.exec(value) ?? []
  return [name.replace(exportWord, ''), quote === '"' ? inner.replaceAll(/\\(["\\])/g, '$1') : inner]
}

/** The text that `withoutShellSyntax` reads as this value. */
export const typedValue = (value: string): string => (quoted.test(value) ? `'${value}'` : value)
