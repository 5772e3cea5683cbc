/** The frame around every page: navigation, connection state and keyboard handling. */
import type { VNode } from 'preact'
import { useEffect, useErrorBoundary, useLayoutEffect, useRef, useState } from 'preact/hooks'
import { ConnectionBanner, connectionOf } from './components/connection.tsx'
import { Toast } from './components/forms.tsx'
import { Icon } from './components/icon.tsx'
import { Page } from './components/layout.tsx'
import { mayOpen, Navigation, type Section } from './components/navigation.tsx'
import { Badge, Empty, ErrorNotice } from './components/status.tsx'
import { ClusterContext, onClusterEvents } from './client/cluster.ts'
import { followEvents, isVisible } from './client/live.ts'
import { useQuery } from './client/query.ts'
import { link, route } from './client/router.ts'
import { apiKey, identity, may } from './client/session.ts'
import { endSession } from './client/sign-in.ts'
import { theme, toggleTheme } from './client/theme.ts'
import { sectionGroups } from './pages/sections.ts'
import { AwaitedDecisions } from './pages/approvals.tsx'

const sections = sectionGroups.flatMap((group) => group.sections)

export function Shell(): VNode {
  const status = useQuery('cluster.status', {}, { ...onClusterEvents, everyMs: 2000 })
  const alerts = useQuery('alert.list', {}, onClusterEvents)
  const readiness = useQuery('node.ready', may('cluster.status') ? null : {})
  const heartbeat = may('cluster.status') ? status : readiness
  const connection = connectionOf(heartbeat)
  const { section: path, id, parameters } = route.value
  const section = path === '' ? startSection() : sections.find((each) => each.path === path)
  const main = useRef<HTMLElement>(null)
  const [isMenuOpen, setMenuOpen] = useState(false)
  const isFollowing = isVisible.value && may('cluster.events')
  useEffect(() => (isFollowing ? followEvents() : undefined), [isFollowing])
  useLayoutEffect(() => main.current?.focus({ preventScroll: true }), [path, id])
  useLayoutEffect(() => {
    scrollTo(0, 0)
  }, [path, id, id || parameters.page, parameters.after])
  useLayoutEffect(() => {
    addEventListener('keydown', focusSearch)
    return () => removeEventListener('keydown', focusSearch)
  }, [])
  return (
    <ClusterContext.Provider value={{ status, alerts, isStale: heartbeat.error !== undefined }}>
      <div class="shell">
        <header
          class={isMenuOpen ? 'sidebar open' : 'sidebar'}
          onClick={({ target }) => (target as Element).closest('a') && setMenuOpen(false)}
          onKeyDown={({ key }) => key === 'Escape' && setMenuOpen(false)}
        >
          <button type="button" class="skip" onClick={() => main.current?.focus()}>
            Skip to content
          </button>
          <a class="brand" href={link('')}>
            <Icon name="cluster" />
            Quorate
          </a>
          <button type="button" class="menu" aria-expanded={isMenuOpen} onClick={() => setMenuOpen(!isMenuOpen)}>
            <Icon name="menu" />
            Menu
          </button>
          <Navigation groups={sectionGroups} current={section} />
          <div class="account">
            <div class="row">
              <Badge
                state={connection}
                tone={connection === 'Live' ? 'good' : connection === 'Connecting' ? 'idle' : 'bad'}
              />
              {status.data && (
                <small>
                  {status.data.node} · v{status.data.version}
                </small>
              )}
            </div>
            <Account />
          </div>
        </header>
        <main ref={main} tabIndex={-1} class={heartbeat.error ? 'stack stale' : 'stack'}>
          <ConnectionBanner
            heartbeat={heartbeat}
            hasVerdict={section?.path === 'overview' && status.data?.verdict !== undefined}
          />
          {path === '' && section?.path !== 'overview' && <AwaitedDecisions />}
          <Content key={link(path, id)} section={section} id={id} />
          <Toast />
        </main>
      </div>
    </ClusterContext.Provider>
  )
}

/** Someone who may only use the cluster comes here to connect a client or an account. */
function startSection(): Section | undefined {
  const isUser = identity.value?.authentication && may('client.setup') && !may('cluster.status') && !may('server.list')
  return sections.find((section) => (isUser ? section.path === 'setup' : mayOpen(section))) ?? sections[0]
}

function Content({ section, id }: { section?: Section; id: string }): VNode {
  const [error] = useErrorBoundary()
  if (error)
    return (
      <Page title="This page could not be shown">
        <ErrorNotice error={error as Error} />
      </Page>
    )
  if (section && id === '') return <section.Index />
  if (section?.Detail) return <section.Detail id={id} />
  return (
    <Page title="Page not found">
      <Empty title="There is no page at this address">
        <a href={link('')}>Go to the start page</a>
      </Empty>
    </Page>
  )
}

function Account(): VNode {
  const { authentication, principal, roles = [] } = identity.value ?? {}
  return (
    <>
      <small>{authentication ? `${principal} (${roles.join(', ') || 'no role'})` : 'Authentication is off'}</small>
      <button type="button" onClick={toggleTheme}>
        <Icon name="theme" />
        {theme.value === 'dark' ? 'Light' : 'Dark'} theme
      </button>
      {apiKey.value && (
        <button type="button" onClick={endSession}>
          <Icon name="exit" />
          Sign out
        </button>
      )}
    </>
  )
}

function focusSearch(event: KeyboardEvent): void {
  if (event.key !== '/' || (event.target as Element).closest('input, textarea, select, dialog')) return
  const search = document.querySelector<HTMLElement>('input[type=search]')
  if (search === null) return
  event.preventDefault()
  search.focus()
}
