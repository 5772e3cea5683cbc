/** The sections that admins have stored. One entry can change several, so that roles and policies take effect together. */
import { levelOf } from '../../model/feature-level.ts'
import type { SettingSection } from '../../model/settings.ts'
import { defineModule, table } from '../../state/machine/module.ts'

/** A section with secrets is sealed as a whole. The others stay readable after a restore without the cluster secret. */
export type Content = ({ readonly written: unknown } | { readonly sealed: string }) & {
  /** For `auth.login`. */
  readonly issuer?: string | undefined
}

export type StoredSection = Content & { readonly by: string | null; readonly at: number }

type Write = {
  /** Null deletes the section. */
  readonly sections: readonly (readonly [SettingSection, Content | null])[]
  /** The revision against which the change was checked. */
  readonly revision: number
  readonly by: string | null
}

export const settingsState = defineModule({
  name: 'settings',
  level: levelOf.storedSettings,
  tables: {
    sections: table<StoredSection>(),
    /** Its one record is the log index of the last change. */
    revision: table<number>(),
  },
  commands: {
    /** Returns the new revision, or null if another change came first. */
    write({ tables, index, time }, { sections, revision, by }: Write): number | null {
      if ((tables.revision.get('') ?? 0) !== revision) return null
      for (const [section, content] of sections)
        if (content === null) tables.sections.delete(section)
        else tables.sections.set(section, { ...content, by, at: time })
      tables.revision.set('', index)
      return index
    },
  },
})
