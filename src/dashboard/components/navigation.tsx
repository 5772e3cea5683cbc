/** The grouped links to the pages that the user's role may open. */
import type { FunctionComponent, VNode } from 'preact'
import { useCluster } from '../client/cluster.ts'
import type { OperationName } from '../client/operations.ts'
import { link } from '../client/router.ts'
import { may } from '../client/session.ts'
import { Icon, type IconName } from './icon.tsx'

export type Section = {
  /** The first part of the URL and, unless `title` is set, the text of the link. */
  readonly path: string
  readonly title?: string
  readonly icon: IconName
  /** The navigation hides the section from roles with none of these operations. */
  readonly needs: OperationName | readonly OperationName[]
  readonly Index: FunctionComponent
  readonly Detail?: FunctionComponent<{ id: string }>
}

export type SectionGroup = {
  readonly title: string
  /** For pages that are seldom needed. */
  readonly isFolded?: boolean
  readonly sections: readonly Section[]
}

export const mayOpen = ({ needs }: Section): boolean => [needs].flat().some(may)

/** With more links than this, folded groups start closed. */
const linksShownMax = 12

export function Navigation({ groups, current }: { groups: readonly SectionGroup[]; current?: Section }): VNode {
  const firing = useCluster().alerts.data?.alerts.filter(({ state }) => state === 'firing').length ?? 0
  const allowed = groups
    .map((group) => ({ ...group, sections: group.sections.filter(mayOpen) }))
    .filter(({ sections }) => sections.length > 0)
  const isShort = allowed.flatMap(({ sections }) => sections).length <= linksShownMax
  return (
    <nav aria-label="Sections">
      {allowed.map(({ title, isFolded, sections }) => (
        <details key={title} open={!isFolded || isShort || sections.some((section) => section === current)}>
          <summary>{title}</summary>
          {sections.map((section) => (
            <a key={section.path} href={link(section.path)} aria-current={section === current ? 'page' : undefined}>
              <Icon name={section.icon} />
              {section.title ?? section.path.replace(/^./, (first) => first.toUpperCase())}
              {section.path === 'alerts' && firing > 0 && <span class="badge bad">{firing}</span>}
            </a>
          ))}
        </details>
      ))}
    </nav>
  )
}
