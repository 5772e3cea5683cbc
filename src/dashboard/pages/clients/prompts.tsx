/** The list of prompts, and the page that renders one. */
import type { VNode } from 'preact'
import { useState } from 'preact/hooks'
import { call } from '../../client/api.ts'
import { useQuery } from '../../client/query.ts'
import { link } from '../../client/router.ts'
import { may } from '../../client/session.ts'
import { ContentBlock } from '../../components/content.tsx'
import { Card, Page } from '../../components/layout.tsx'
import { SchemaForm } from '../../components/schema-form.tsx'
import { Empty, Loaded } from '../../components/status.tsx'
import { listOf, objectOf, stringOf, type JsonObject } from '../../core/json.ts'
import { Catalog, descriptionOf } from './catalog.tsx'

const argumentsOf = (definition: unknown): JsonObject[] => listOf(objectOf(definition).arguments).map(objectOf)

export function PromptsPage(): VNode {
  const query = useQuery('prompt.list', {}, { everyMs: 30_000 })
  return (
    <Page title="Prompts" summary="The message templates that servers offer to MCP clients. Open a prompt to try it.">
      <Loaded query={query}>
        {({ prompts }) => (
          <Catalog
            noun="prompt"
            tagsHeading="Arguments"
            items={prompts.map((prompt) => ({
              ...prompt,
              href: link('prompts', prompt.name),
              tags: argumentsOf(prompt.definition).map(({ name }) => stringOf(name)),
            }))}
          />
        )}
      </Loaded>
    </Page>
  )
}

export function PromptPage({ id: name }: { id: string }): VNode {
  const query = useQuery('prompt.list', {}, { everyMs: 30_000 })
  const prompt = query.data?.prompts.find((each) => each.name === name)
  const [messages, setMessages] = useState<readonly JsonObject[] | null>(null)
  const render = async (values: unknown): Promise<void> => {
    setMessages(null)
    const { result } = await call('prompt.get', { name, arguments: values as Record<string, string> })
    setMessages(listOf(objectOf(result).messages).map(objectOf))
  }
  return (
    <Page title={name} summary={descriptionOf(prompt?.definition)}>
      <Loaded query={query}>
        {() =>
          prompt === undefined ? (
            <Empty title="Not found">No running server has this prompt.</Empty>
          ) : (
            <div class="halves">
              <Card title="Arguments">
                {may('prompt.get') ? (
                  <SchemaForm schema={schemaOf(prompt.definition)} submitLabel="Render prompt" onSubmit={render} />
                ) : (
                  <Empty title="Your role does not allow rendering prompts" />
                )}
              </Card>
              <Card title="Messages">
                {messages ? (
                  <div class="stack padded">
                    {messages.map(({ role, content }, index) => (
                      <div key={index}>
                        <h3>{stringOf(role)}</h3>
                        <ContentBlock block={objectOf(content)} />
                      </div>
                    ))}
                  </div>
                ) : (
                  <Empty title="No messages yet" />
                )}
              </Card>
            </div>
          )
        }
      </Loaded>
    </Page>
  )
}

function schemaOf(definition: unknown): JsonObject {
  const all = argumentsOf(definition)
  return {
    properties: Object.fromEntries(
      all.map(({ name, description }) => [stringOf(name), { type: 'string', description }]),
    ),
    required: all.filter(({ required }) => required === true).map(({ name }) => name),
  }
}
