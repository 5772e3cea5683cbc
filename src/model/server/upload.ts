/** What the node, the CLI and the dashboard agree on about an uploaded package. This file is part of the dashboard. */
import { readProjectCommand } from './project-command.ts'

/** The size of the files before compression, and the number of files, directories and links. */
export const uploadLimits = { bytes: 2 * 2 ** 30, entries: 250_000 } as const

export const programsMax = 16

/** How many `.env` files one upload may name. */
export const envFilesMax = 64

/** In a dry run, this digest stands for files that the caller has not uploaded yet. No upload can have it. */
export const pendingUpload = '0'.repeat(64)

/** A repository, and what macOS adds to folders and archives. No upload has these. */
export const isClutter = (name: string): boolean => /(?:^|\/)(?:\.git|__MACOSX|\.DS_Store|\._[^/]*)(?:\/|$)/.test(name)

/** What editors, merge tools and file managers append to the name of their copy of a file. */
const copySuffix =
  /(?:[~#]|\.~[\d.]+~|\.(?:sw[a-px]|un~|kate-swp|crswap|bak|bck|bkp|backup|old|orig|rej|save|te?mp|copy)(?:[._-]?\d+)?|\.\d[\d_-]*|___jb_\w+| \(.*\)|(?: -)? copy| \d+)$/

/**
 * Whether a file has a name such as `.env`, `.env.local`, `prod.env` or `.envrc`, or is a copy of one such as `#.env#`
 * or `.prod.env.swp`, and is no example or part of a dependency. Such files usually hold secrets, and uploads are not encrypted. So an upload has one only if it is named.
 */
export function isEnvFile(name: string): boolean {
  const steps = name.toLowerCase().split('/')
  const file = originalOf(steps.at(-1) ?? '')
  const isExample = /(?:^|[._-])(?:example|sample|template|dist)(?:[._-]|$)/.test(file)
  return /^\.env(?:rc)?(?:[._~-]|$)|\.env~?$/.test(file) && !isExample && !steps.includes('node_modules')
}

/** Emacs puts `#` or `.#` before the name, and Vim a dot. */
function originalOf(file: string): string {
  const shorter = file.replace(copySuffix, '').replace(/^(?:\.?#|\.(?=\.))/, '')
  return shorter === file ? file : originalOf(shorter)
}

/** The characters of a bundle's manifest, and of any other file that a node reads a server from. */
export const serverFileLengthMax = 256 * 1024

export const isZip = (head: Uint8Array): boolean =>
  ['PK\x03\x04', 'PK\x05\x06'].includes(String.fromCharCode(...head.subarray(0, 4)))

/** A virtual environment that was made with `--copies` has this as a file. In any other, it is a link to the system's. */
export const shippedPython = '.venv/bin/python'

export const hasShippedPython = (names: IteratorObject<string>): boolean =>
  names.some((name) => `/${name}`.endsWith(`/${shippedPython}`))

const scriptName = /\.(?:[cm]?[jt]s|py|rb|php|sh|jar|dll|wasm)$/

/** The words of a command line that could be paths in its working directory. */
export function relativeWords(words: readonly unknown[]): string[] {
  return words
    .map((word) => (typeof word === 'string' ? word.replace(/^--?[\w-]+=/, '') : ''))
    .filter((word) => /^[^-/~]/.test(word) && !/[$:*[\n]/.test(word) && word.length <= 256)
}

/**
 * The files of an upload that an entry's command runs, as far as their names tell. They are relative to the upload's
 * top.
 */
export function programsOf({ command, args, cwd }: Readonly<Record<string, unknown>>): string[] {
  const line = {
    command: String(command),
    args: Array.isArray(args) ? args.map(String) : [],
    cwd: typeof cwd === 'string' ? cwd : null,
  }
  const project = readProjectCommand(line)
  // `uv run --directory` changes the working directory too.
  const directory = typeof project === 'object' && project.form === 'uv run' ? project.directory : line.cwd
  const prefix = directory ? `${directory}/` : ''
  if (prefix !== '' && relativeWords([prefix]).length === 0) return []
  // A bare name after the script, or the name of a package such as chart.js, need not be a file.
  const words = relativeWords(/^(?:npx|uvx)$/.test(line.command) ? [] : line.args)
  const script = words.find((word) => scriptName.test(word) && !/\s/.test(word))
  const programs = [...relativeWords([command]).filter((word) => word.includes('/')), ...(script ? [script] : [])]
  return programs.map((word) => prefix + word)
}
