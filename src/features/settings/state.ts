/**
 * The sections that admins have stored. One entry can change several, so that roles and policies take effect together.
 */
import { levelOf } from '../../model/cluster/feature-level.ts'
import type { SettingSection } from '../../model/cluster/settings.ts'
import { defineModule, table } from '../../state/machine/module.ts'

/** A section with secrets is sealed as a whole. The others stay readable after a restore without the cluster secret. */
export type Content = ({ readonly written: unknown } | { readonly sealed: string }) & {
  /** For `auth.login`. */
  readonly issuer?: string | undefined
}

/**
 * `authors` are the principals that have written the section, the latest last. An earlier one's role or policy may live
 * on in it.
 */
export type StoredSection = Content & { readonly authors: readonly string[]; readonly at: number }

const authorsMax = 100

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
      for (const [section, content] of sections) {
        const earlier = tables.sections.get(section)?.authors.filter((author) => author !== by) ?? []
        const authors = (by === null ? earlier : [...earlier, by]).slice(-authorsMax)
        if (content === null) tables.sections.delete(section)
        else tables.sections.set(section, { ...content, authors, at: time })
      }
      tables.revision.set('', index)
      return index
    },
  },
})
