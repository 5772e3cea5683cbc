import type { Mutant } from './mutant.ts'

const packages = 'src/features/servers/packages'
const writtenFiles = (name: string): string =>
  `test/integration/features/servers/packages/written-files.test.ts#${name}`

/** Each lets a server's data vanish without a warning. */
export const volumeMutants: readonly Mutant[] = [
  {
    name: 'script-package-stays-in-the-copy',
    what: 'a volume does not store the package below node_modules that holds the script',
    file: `${packages}/copy-layout.ts`,
    search: 'new Set([script, ...held])',
    replace: 'new Set(held)',
    within: writtenFiles('if the command names its program'),
  },
  {
    name: 'dependencies-are-not-searched',
    what: 'no warning names what a server writes below node_modules',
    file: `${packages}/copies.ts`,
    search: 'if (found.size >= countMax) break',
    replace: 'if (found.size <= countMax) break',
    within: writtenFiles('takes what it has written under release 0.10.0'),
  },
  {
    name: 'update-takes-code-out-of-the-volume',
    what: 'an entry that names the volume no longer finds the data beside its code',
    file: `${packages}/core/layout.ts`,
    search: '(isThere || !isTold)',
    replace: '!isTold',
    within: writtenFiles('although the version names the volume'),
  },
  {
    name: 'rollback-forgets-the-copy-outside',
    what: 'a rollback does not return to the data that a server wrote after an earlier release took it out of its volume',
    file: `${packages}/copy-layout.ts`,
    search: '.filter((id) => stamp.outside?.includes(id) ?? true)',
    replace: '.filter(() => false)',
    within: writtenFiles('returns to that data after an update'),
  },
  {
    name: 'replaced-file-never-returns',
    what: "a failed update leaves the server's file set aside",
    file: `${packages}/stored-code.ts`,
    search: '  await replacement.bringBack(wanted)\n',
    replace: '',
    within: 'test/features/servers/packages/own-files.test.ts',
  },
  {
    name: 'incomplete-backup-passes',
    what: "a backup without a volume's files counts as complete",
    file: 'src/features/cluster/backup/snapshot-file.ts',
    search: 'essentialKeys.length > 0 &&',
    replace: 'essentialKeys.length < 0 &&',
    within: 'test/integration/cli/snapshot.test.ts#lacks the files of a volume',
  },
]
