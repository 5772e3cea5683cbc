/**
 * Looks for evidence that its sandbox is why a server exited. Most exits have other causes, such as a wrong key or
 * version.
 */
import { existsSync } from 'node:fs'
import { homedir } from 'node:os'
import path from 'node:path'
import { isWithin } from '../../model/server/sandbox.ts'

export type SandboxFacts = {
  readonly cwd: string
  /** A server must not learn, or make the node tell, what exists in them. */
  readonly privatePaths: readonly string[]
  /** Whether it has a network of its own. */
  readonly isOffline: boolean
  /** The last host that the filter refused. */
  readonly refusedHost: string | null
  /** The process has served calls, so that host may come from a user's request. */
  readonly isHostPrivate?: boolean
  /** The paths that the entry names. */
  readonly named?: readonly { readonly path: string; readonly source: string }[]
}

/** Returns what the sandbox denied, as one clause, or null if the end of stderr shows no denial. */
export function denialIn(stderr: readonly string[], facts: SandboxFacts): string | null {
  const lines = stderr.map((line) => line.slice(0, 1000))
  const shows = (pattern: RegExp): boolean => lines.some((line) => pattern.test(line))
  const { refusedHost, isOffline } = facts
  if (shows(/^bwrap: /)) return 'the sandbox could not be set up'
  const hidden = hiddenFile(lines, facts)?.name
  // The value of a variable is masked in every report.
  const variable = facts.named?.find((each) => each.path === hidden && each.source !== 'args')?.source
  if (variable !== undefined) return `the sandbox hides the file that ${variable} names`
  if (hidden !== undefined) return `the sandbox hides ${hidden}`
  if (shows(/EBUSY.*rename|resource busy.* -> /i))
    return 'a file that sandbox.write names cannot be replaced; name its directory'
  if (shows(/EROFS|read-only file system/i)) return 'the sandbox does not let it write there'
  if (refusedHost !== null && (shows(refusal) || lines.some((line) => line.includes(refusedHost))))
    return `the sandbox refused ${facts.isHostPrivate === true ? 'a connection' : refusedHost}`
  const unconnected = isOffline ? lines.findLast((line) => noNetwork.test(line)) : undefined
  if (unconnected === undefined) return null
  return loopback.test(unconnected)
    ? "the sandbox has a localhost of its own, without the node's services"
    : 'the sandbox reaches only the hosts and ports in sandbox.allowHosts'
}

const missing = /ENOENT|no such file|cannot find (?:module|package)|no module named|can't open file|does not exist/i
const refusal = /\b403\b|proxy|tunnel|fetch failed|connect/i
const loopback = /\blocalhost\b|\b127\.0\.0\.1\b|(?<![\w:])::1\b/
const noNetwork =
  /\bENOTFOUND\b|EAI_AGAIN|ENETUNREACH|ECONNREFUSED|name resolution|network is unreachable|connection refused/i

/** A file or module that the server misses, by its own name for it, and where the node has it. */
export function hiddenFile(
  stderr: readonly string[],
  { cwd, privatePaths }: SandboxFacts,
): { name: string; path: string } | undefined {
  const lines = stderr.map((line) => line.slice(0, 1000))
  // A relative name is looked up from the files of the stack trace.
  const files = lines.flatMap((line) => line.match(/\/[\w./@+-]+\.(?:[cm]?[jt]s|py)\b/g) ?? [])
  const folders = [...new Set([cwd, ...files.map((file) => path.dirname(path.normalize(file)))])].slice(0, foldersMax)
  const exists = (file: string): boolean => !privatePaths.some((each) => isWithin(file, each)) && existsSync(file)
  return lines
    .filter((line) => missing.test(line))
    .slice(-namesMax)
    .flatMap((line) => /(?<=\W['"])[^'"\s][^'"]*(?=['"])/.exec(line)?.[0] ?? /(?<=\s)\/[^\s:,]+/.exec(line)?.[0] ?? [])
    .flatMap((name) => folders.flatMap((folder) => placesOf(name, folder).map((place) => ({ name, path: place }))))
    .find((each) => exists(each.path))
}

/** A settings directory such as `~/.name`, which the server misses in its own home and the node's user has. */
export function missedInHome(
  stderr: readonly string[],
  home: Readonly<Record<'onNode' | 'shown', string>>,
  facts: SandboxFacts,
): string | undefined {
  const names = stderr
    .filter((line) => /not found/i.test(line) || missing.test(line))
    .flatMap((line) => /^\.[\w-]+/.exec(line.split(`${home.shown}/`)[1] ?? '')?.[0] ?? [])
  const isOnNode = (file: string): boolean =>
    !facts.privatePaths.some((each) => isWithin(file, each) || isWithin(each, file)) && existsSync(file)
  const name = names
    .slice(-namesMax)
    .find((each) => !existsSync(path.join(home.onNode, each)) && isOnNode(path.join(homedir(), each)))
  return name && `~/${name}`
}

function placesOf(name: string, folder: string): string[] {
  const places = ['', '.js', '.json', '.py'].map((ending) => path.resolve(folder, name + ending))
  if (/^[./]/.test(name)) return places
  const packages = ['.', '..', '../..', '../../..'].map((up) => path.resolve(folder, up, 'node_modules', name))
  return [...places, ...packages]
}

const foldersMax = 8
const namesMax = 3
