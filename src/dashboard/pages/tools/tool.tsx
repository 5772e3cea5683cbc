/** The page of one tool, with a form to call it. */
import type { VNode } from 'preact'
import { useRef, useState } from 'preact/hooks'
import { ContentBlock } from '../../components/content.tsx'
import { Card, Code, Page, Tags } from '../../components/layout.tsx'
import { SchemaForm } from '../../components/schema-form.tsx'
import { Badge, Empty, Loaded } from '../../components/status.tsx'
import { formatDuration } from '../../core/format.ts'
import { listOf, objectOf, stringOf, type JsonObject } from '../../core/json.ts'
import { call } from '../../client/api.ts'
import { useQuery } from '../../client/query.ts'
import { link } from '../../client/router.ts'
import { may } from '../../client/session.ts'
import { useReplay } from '../calls/replay.tsx'

type Outcome = { readonly result: JsonObject; readonly durationMs: number }

export function hintsOf(definition: unknown): string[] {
  const { readOnlyHint, destructiveHint } = objectOf(objectOf(definition).annotations)
  if (readOnlyHint === true) return ['read-only']
  return destructiveHint === true ? ['destructive'] : []
}

export function ToolPage({ id: name }: { id: string }): VNode {
  const query = useQuery('tool.show', { name }, { keepIfMissing: true })
  const definition = objectOf(query.data?.definition)
  const [outcome, setOutcome] = useState<Outcome | null>(null)
  const request = useRef<AbortController>(null)
  const replay = useReplay(name)
  const submit = async (value: unknown): Promise<void> => {
    replay.check?.(value)
    setOutcome(null)
    request.current = new AbortController()
    const { signal } = request.current
    const startedAt = performance.now()
    const { result } = await call('tool.call', { name, arguments: value }, signal).catch((error: Error) => {
      throw signal.aborted ? new Error('The call was cancelled. It may already have taken effect.') : error
    })
    setOutcome({ result: objectOf(result), durationMs: performance.now() - startedAt })
  }
  const cancel = (
    <button type="button" onClick={() => request.current?.abort()}>
      Cancel call
    </button>
  )
  const recent = may('call.list') && (
    <a class="button" href={link('calls', '', { tool: name })}>
      Recent calls
    </a>
  )
  return (
    <Page
      title={name}
      badge={<Tags tags={hintsOf(definition)} />}
      summary={stringOf(definition.description)}
      actions={recent}
    >
      {replay.notice}
      <Loaded query={query}>
        {() => (
          <div class="halves">
            <Card title="Arguments">
              {may('tool.call') ? (
                <SchemaForm
                  key={replay.key}
                  initialJson={replay.json}
                  schema={definition.inputSchema}
                  submitLabel="Call tool"
                  onSubmit={submit}
                  whileBusy={cancel}
                />
              ) : (
                <Empty title="Your role does not allow calling tools" />
              )}
              <footer>
                <details>
                  <summary>Definition</summary>
                  <Code value={definition} />
                </details>
              </footer>
            </Card>
            <Card
              title="Result"
              actions={
                <span class="row" role="status">
                  {outcome && (
                    <>
                      <small>{formatDuration(outcome.durationMs)}</small>
                      <Badge state={outcome.result.isError === true ? 'error' : 'ok'} />
                    </>
                  )}
                </span>
              }
            >
              {outcome ? (
                <ToolResult result={outcome.result} />
              ) : (
                <Empty title="No result yet">The call runs on the real server, with your rights.</Empty>
              )}
            </Card>
          </div>
        )}
      </Loaded>
    </Page>
  )
}

function ToolResult({ result }: { result: JsonObject }): VNode {
  return (
    <div class="stack padded">
      {listOf(result.content).map((block, index) => (
        <ContentBlock key={index} block={objectOf(block)} />
      ))}
      <Code label="Structured content" value={result.structuredContent} />
      <details>
        <summary>Raw result</summary>
        <Code value={result} />
      </details>
    </div>
  )
}
