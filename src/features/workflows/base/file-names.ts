/** The names and limits of workflow files. docs/reference/workflows/files.md lists them. */
export const fileLimits = {
  bytes: 4 * 1024 ** 3,
  /** Input files of one step, and output files. */
  count: 100,
  nameBytes: 255,
  /** Uploads of one name in one attempt. */
  uploads: 10,
} as const

/** Names come from users and servers. */
export const quotedName = (name: string): string => JSON.stringify(name.slice(0, 100))

/** Null if the name is valid. */
export function fileNameProblem(name: string): string | null {
  const subject = `the file name ${quotedName(name)}`
  if (name === '' || name === '.' || name === '..' || /[/\\]/.test(name))
    return `${subject} must name a file directly in the step's directory; use a plain name without slashes, such as rows.csv`
  if (/[\p{Cc}\p{Cs}\uFFFD]/u.test(name)) return `${subject} has a control character or is not valid text`
  return Buffer.byteLength(name) > fileLimits.nameBytes
    ? `${subject} is longer than ${fileLimits.nameBytes} bytes`
    : null
}

/**
 * What `step.dir` and `step.url` evaluate to. Arguments are evaluated before an attempt has a node. That node replaces
 * these placeholders with the real values.
 */
export const placeholdersOf = (run: string): { dir: string; url: string } => ({
  dir: `<step.dir:${run}>`,
  url: `<step.url:${run}>`,
})
