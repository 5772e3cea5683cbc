/**
 * Finds in the failure of a call what its sandbox may have caused. It reads no files, so a caller cannot ask what the
 * node has.
 */
import path from 'node:path'
import type { Refusal } from '../../model/server/refusal.ts'
import type { SandboxSettings } from '../../model/server/sandbox.ts'
import { isWithinAny, mountAround, type Mount } from './mount-plan.ts'

type Failure = { readonly params: string; readonly answer: string }

const missing = /ENOENT|no such (?:file|path)|NoSuchPath|(?:does not|doesn't) exist|(?:file|directory|path) not found/i
const readOnly = /EROFS|read-only file system|is not writ(?:e)?able/i
/** The sandbox has its own. */
const ownPaths = /^\/(?:tmp|dev|proc)(?:\/|$)/
const absolutePaths = /(?<=^|[\s"'`(=]|file:\/\/)\/[^\s"'`\\:,;()<>]+/g

export const isReadOnlyFailure = ({ answer }: Failure): boolean => readOnly.test(answer)

/** A file that the caller has named and the sandbox does not show, or a place to which the server could not write. */
export function fileRefusals(
  { params, answer }: Failure,
  mounts: readonly Mount[],
  allowPaths: readonly string[],
): Refusal[] {
  const pathsIn = (text: string): string[] => (text.match(absolutePaths) ?? []).map((each) => path.normalize(each))
  const coverOf = (file: string): Mount['kind'] | undefined => mountAround(file, mounts)?.kind
  if (readOnly.test(answer)) {
    const file = pathsIn(answer).find(
      (each) => coverOf(each) === 'read' || (coverOf(each) !== 'write' && !ownPaths.test(each)),
    )
    if (file !== undefined && path.dirname(file) !== '/')
      return [{ kind: 'write', target: path.dirname(file), isAllowable: true }]
    if (pathsIn(answer).some((each) => coverOf(each) === 'write')) return []
    const advice =
      'use an absolute path in its home or under sandbox.write, or set cwd to a directory under sandbox.write'
    return [{ kind: 'write', target: null, advice, isAllowable: false }]
  }
  // A path in a request may also be one of a repository or a website, so the answer has to quote it, or its directory.
  const named = pathsIn(params).flatMap((each) => [each, path.dirname(each)])
  const quoted = pathsIn(answer).map((each) => each.replace(/\.$/, ''))
  const isOfNode = (each: string): boolean =>
    isWithinAny(each, allowPaths) || (missing.test(answer) && !ownPaths.test(each))
  const file = named.find((each) => quoted.includes(each) && coverOf(each) === undefined && isOfNode(each))
  if (file === undefined) return []
  // The file may not exist yet, and a missing path in `write` would be created as a directory.
  const isFile = path.extname(file) !== '' && path.dirname(file) !== '/'
  return [{ kind: 'read', target: isFile ? path.dirname(file) : file, isAllowable: true }]
}

const unfound = new RegExp(
  [
    missing.source,
    /FileNotFound|NotADirectory|ENOTDIR|invalid (?:\w+ )?(?:path|directory)|not an? (?:valid |existing )?(?:file|directory|folder|path|git repo)/
      .source,
    /(?:file|directory|folder|path|repository)\b.{0,300}(?:not (?:be )?found|not (?:exist|accessible)|is missing|must exist)/
      .source,
    /(?:cannot|can't|could not|couldn't|unable to|failed to) (?:find|locate|open|access|stat|read) (?:the |input )?(?:file|dir|folder|path|\W{0,2}[/~])/
      .source,
  ].join('|'),
  'i',
)
/** Python's SDKs report an exception without its class, which for Git and others leaves only the path. */
const onlyPath = /"(?:text|message)":\s*"(?:Error(?: \w+ tool [^\s"]+)?: )?'?\/[^\s"]+"/
/** As JSON writes them: in a home, or on a Windows drive. */
const otherPaths = /(?<=["\s])(?:~\/|[A-Za-z]:(?:\\\\|\/(?!\/)))[^\s"]*/

/**
 * The caller has named a path that the server cannot see, and may have meant one of the node or of its own machine.
 * That is no fault of the server, so nothing is recorded.
 */
export function pathNotes({ params, answer }: Failure, mounts: readonly Mount[]): Refusal[] {
  if (!unfound.test(answer) && !onlyPath.test(answer)) return []
  const isHidden = (file: string): boolean =>
    !/^\/(?:dev|proc)\//.test(file) &&
    !['read', 'write'].includes(mountAround(path.normalize(file), mounts)?.kind ?? '')
  if (params.match(absolutePaths)?.some(isHidden) !== true && !otherPaths.test(params)) return []
  const advice =
    "the server runs in a sandbox on a node, and sees neither that path of the node nor the caller's files; pass the content, or a path that its sandbox allows"
  return [{ kind: 'other', target: null, advice, isAllowable: false, isIntended: true }]
}

/** AWS's SDKs do not say where they have looked. */
export function credentialRefusals({ answer }: Failure, settings: SandboxSettings): Refusal[] {
  const isMissing =
    /config profile \(.*\) could not be found|(?:Unable to locate|Could not load|No AWS) credentials/.test(answer)
  if (!isMissing || [...settings.read, ...settings.write].some((each) => each.includes('/.aws'))) return []
  const advice = "give the server credentials of its own in env, unless it should have those of the node's user"
  return [{ kind: 'read', target: '~/.aws', advice, isAllowable: true }]
}

/** A server that guards against requests to private addresses takes every name for one. */
export function addressRefusals({ answer }: Failure): Refusal[] {
  if (!/resolve[sd] to.{0,80}(?:private|loopback|non-public|not a public)/i.test(answer)) return []
  const advice =
    "in a sandbox every name resolves to a loopback address, which this server refuses; turn off the server's own check, because the sandbox filters its hosts"
  return [{ kind: 'other', target: null, advice, isAllowable: false }]
}

const browserFailure =
  /Missing X server|No usable sandbox|without --no-sandbox|SUID sandbox|Failed to move to new namespace/

/** Puppeteer reports only "Target closed" for a browser that ends before its first command. */
export function browserRefusals({ answer }: Failure): Refusal[] {
  if (!browserFailure.test(answer) && !answer.includes('(Target.setDiscoverTargets): Target closed')) return []
  const advice =
    'the browser did not start; in a sandbox it has no display and no sandbox of its own, so have the server pass it --headless and --no-sandbox'
  return [{ kind: 'other', target: null, advice, isAllowable: false }]
}
