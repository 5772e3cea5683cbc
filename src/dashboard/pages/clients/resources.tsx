/** The list of resources and templates, and the page that reads one. */
import type { VNode } from 'preact'
import { useEffect, useState } from 'preact/hooks'
import { call } from '../../client/api.ts'
import { useAction, useQuery } from '../../client/query.ts'
import { link, route } from '../../client/router.ts'
import { may } from '../../client/session.ts'
import { ContentBlock } from '../../components/content.tsx'
import { Field, Form } from '../../components/forms.tsx'
import { Card, Page, Tags } from '../../components/layout.tsx'
import { Empty, ErrorNotice, Loaded } from '../../components/status.tsx'
import { listOf, objectOf, stringOf } from '../../core/json.ts'
import { Catalog } from './catalog.tsx'

export function ResourcesPage(): VNode {
  const query = useQuery('resource.list', {}, { everyMs: 30_000 })
  return (
    <Page title="Resources" summary="The data that servers offer to MCP clients. Open a resource to read it.">
      <Loaded query={query}>
        {({ resources, resourceTemplates }) => (
          <Catalog
            noun="resource"
            tagsHeading="Type"
            items={[...resources, ...resourceTemplates].map((item) => {
              const name = 'uri' in item ? item.uri : item.uriTemplate
              const tags = ['uri' in item ? '' : 'template', stringOf(objectOf(item.definition).mimeType)]
              return { ...item, name, tags, href: link('resources', name, { server: item.server }) }
            })}
          />
        )}
      </Loaded>
    </Page>
  )
}

export function ResourcePage({ id }: { id: string }): VNode {
  const { server } = route.value.parameters
  const isTemplate = /\{.+\}/.test(id)
  const [contents, setContents] = useState<readonly unknown[] | null>(null)
  const action = useAction({ refresh: false })
  const read = (uri: string): void =>
    action.run(async () => {
      setContents(null)
      if (isTemplate && uri === id) throw new Error('Replace each part in braces with a value.')
      const { result } = await call('resource.read', { uri, server })
      setContents(listOf(objectOf(result).contents))
    })
  useEffect(() => (isTemplate || !may('resource.read') ? undefined : read(id)), [server])
  return (
    <Page title={id} badge={server && <Tags tags={[server]} />}>
      <Card title="Contents">
        {may('resource.read') ? (
          <Form onSubmit={({ uri = id }) => read(uri.trim())}>
            {isTemplate && (
              <Field label="URI" hint="Replace each part in braces with a value.">
                <input name="uri" required defaultValue={id} />
              </Field>
            )}
            <div class="row">
              <button class={isTemplate ? 'primary' : undefined} aria-disabled={action.isBusy}>
                {action.isBusy ? 'Reading…' : contents ? 'Read again' : 'Read'}
              </button>
            </div>
            <ErrorNotice error={action.error} />
            {contents?.length === 0 && <p class="muted">The resource is empty.</p>}
            {contents?.map((block, index) => (
              <ContentBlock key={index} block={objectOf(block)} />
            ))}
          </Form>
        ) : (
          <Empty title="Your role does not allow reading resources" />
        )}
      </Card>
    </Page>
  )
}
