/** Prints the changes of stored settings, with the people whom each affects. */
import type { settingsSet } from '../../features/settings/operations.ts'
import type { Result } from '../../operations/operation.ts'
import { printRows } from './printers.ts'
import type { Terminal } from './terminal.ts'

export type SettingChange = Result<typeof settingsSet.output>['changes'][number]

export function printSettingChanges(terminal: Terminal, changes: readonly SettingChange[]): void {
  if (changes.length === 0) return
  printRows(terminal, changes, [
    { title: 'CHANGE', text: ({ action }) => action },
    { title: 'SETTING', text: settingText },
    { title: 'AFFECTS', text: affectedText },
  ])
}

export function settingText({ section, name, keys }: SettingChange): string {
  return (name === null ? section : `${section}.${name}`) + (keys.length > 0 ? ` (${keys.join(', ')})` : '')
}

export function affectedText({ section, affects: { keys, keyCount, tokens } }: SettingChange): string {
  const more = keyCount > keys.length ? [`${keyCount - keys.length} more keys`] : []
  const signedIn = section === 'auth.roles' ? 'tokens with this role' : 'people who sign in'
  return [...keys, ...more, ...(tokens ? [signedIn] : [])].join(', ') || '-'
}
