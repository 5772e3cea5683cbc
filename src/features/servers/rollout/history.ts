/** Answers `quorate server history`: the stored versions of a server, and what each has changed. */
import { nameOfAuthor } from '../../../model/identity/caller.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { View } from '../../../operations/operation.ts'
import { packageViewOf, type PackageViewParts } from '../packages/views.ts'
import { maskDefinition, withoutArguments } from '../registry/masking.ts'
import { openEntry } from '../registry/registration.ts'
import type { Registry } from '../registry/registry.ts'
import { historyOf, type Version, type VersionStatus } from '../registry/state/versions.ts'
import { changedPaths } from './core/differences.ts'
import type { serverHistory } from './operations.ts'
import { failureText } from './views.ts'

/** `isServing`: the server has a ready replica, which shows that a version works if it had no rollout. */
export function historyView(
  parts: PackageViewParts,
  name: string,
  { isServing, showsArguments }: { readonly isServing: boolean; readonly showsArguments: boolean },
): View<typeof serverHistory.output> {
  const { registry } = parts
  const history = historyOf(registry.state.tables, name)
  const current = registry.entries.get(name)?.version
  const entries = new Map(history.map((each) => [each.version, tryOpen(registry, name, each)]))
  const packageStatuses = new Map(history.map((each) => [each.version, registry.entryOf(each.registration).package]))
  const versions = history.map((stored) => {
    const { version, by, at, failure, replaces } = stored
    const status = shownStatus(stored, version === current && isServing)
    const earlier = packageStatuses.get(replaces)
    const packageStatus = packageStatuses.get(version)
    const [before = null, entry = null] = [entries.get(replaces), entries.get(version)]
    const keys = before === null || entry === null ? [] : changedPaths(before, entry).map((path) => path.join('.'))
    const isResolvedAnew = earlier?.stored && packageStatus?.stored && earlier.stored !== packageStatus.stored
    return {
      version,
      status,
      current: version === current,
      by: by && nameOfAuthor(by),
      at,
      reason: failure === null || status === 'healthy' ? '' : failureText(failure),
      changed: isResolvedAnew && !keys.some((key) => key.startsWith('package')) ? [...keys, 'package'] : keys,
      package: packageViewOf(parts, packageStatus),
      definition: entry && maskDefinition(name, showsArguments ? entry : withoutArguments(entry)),
    }
  })
  return { versions }
}

function shownStatus({ status, failure }: Version, isServing: boolean): VersionStatus {
  if (status !== 'unverified') return status
  if (isServing) return 'healthy'
  return failure === null ? status : 'failed'
}

/** Null after a restore without the original cluster secret. */
function tryOpen(
  registry: Registry,
  name: string,
  { registration }: Version,
): Readonly<Record<string, unknown>> | null {
  try {
    return openEntry(name, registration, registry)
  } catch (error) {
    if (error instanceof OperatingError) return null
    throw error
  }
}
