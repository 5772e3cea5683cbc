/**
 * The editor of a workflow. The node checks the text as it is typed, and refuses to save it if someone else has saved
 * another version meanwhile.
 */
import type { VNode } from 'preact'
import { useRef, useState } from 'preact/hooks'
import { call } from '../../client/api.ts'
import type { Output } from '../../client/operations.ts'
import { useAction, useDebounced, useQuery, type Query } from '../../client/query.ts'
import { link, rememberPage } from '../../client/router.ts'
import { identity } from '../../client/session.ts'
import { ConsentNotices, useConsent } from '../../components/consent.tsx'
import { Editor, type Finding } from '../../components/editor.tsx'
import { CloseContext, Dialog, Form, toast } from '../../components/forms.tsx'
import { Card, Code } from '../../components/layout.tsx'
import { ManagedNotice } from '../../components/managed.tsx'
import { Badge, ErrorNotice, Notice, RefreshFailure } from '../../components/status.tsx'
import { plural } from '../../core/format.ts'
import { locate, nameIn } from '../../core/workflow-text.ts'
import { StepGraph } from './graph.tsx'

type Stored = { readonly name: string; readonly version: number; readonly digest: string; readonly yaml?: string }
/** `digest` names the version that the text is based on. */
type Draft = { readonly text: string; readonly digest: string }

const template = `name: my-workflow
description: What it does
steps:
  greeting:
    value: Hello
  # query:
  #   tool: server__tool
  #   arguments: { text: '\${{ steps.greeting.output }}' }
outputs:
  greeting: \${{ steps.greeting.output }}
`

/** Unsaved text by user and workflow, so that it survives a look at another page. */
const drafts = new Map<string, Draft>()
addEventListener('beforeunload', (event) => drafts.size > 0 && event.preventDefault())

/** Without `stored`, it creates a workflow. */
export function WorkflowEditor({ stored }: { stored?: Stored }): VNode {
  const key = JSON.stringify([identity.value?.principal, stored?.name])
  const current: Draft = { text: stored?.yaml ?? template, digest: stored?.digest ?? 'none' }
  const [draft, setDraft] = useState(drafts.get(key) ?? current)
  const edit = (next: Draft): void => {
    if (next.text === current.text) drafts.delete(key)
    else drafts.set(key, next)
    setDraft(next)
  }
  const { query, result, findings } = useValidation(stored?.name, draft.text)
  const action = useAction()
  const consent = useConsent()
  const save = async (): Promise<void> => {
    const isOnPage = rememberPage()
    const name = stored?.name ?? nameIn(draft.text)
    if (name === '') throw new Error('The workflow needs a name, on a line such as "name: report".')
    const input = { name, definition: draft.text, ifDigest: draft.digest }
    const saved = await consent.send((confirm) => call('workflow.apply', { ...input, confirm }))
    if (saved === null) return
    const { version, warnings } = saved
    drafts.delete(key)
    toast.value = `Saved ${name} as version ${version}${warnings.length > 0 ? `, with ${plural(warnings.length, 'warning')}` : ''}`
    if (isOnPage()) location.assign(link('workflows', name))
  }
  const cancel = (): void => {
    if (drafts.has(key) && !confirm('Discard your changes?')) return
    drafts.delete(key)
    location.assign(link('workflows', stored?.name))
  }
  const choices = (
    <>
      <button type="button" onClick={() => edit({ ...draft, digest: current.digest })}>
        Keep my text
      </button>
      <button type="button" onClick={() => confirm('Discard your changes?') && edit(current)}>
        Load their version
      </button>
    </>
  )
  const isOutdated = draft.digest !== current.digest && !action.isBusy
  return (
    <>
      {stored && <ManagedNotice kind="workflow" name={stored.name} />}
      {isOutdated && (
        <Notice tone="warn" actions={choices}>
          Someone saved version {stored?.version} after you began. If you keep your text, saving it replaces their
          change.
        </Notice>
      )}
      <div class={isOutdated ? 'halves' : 'stack'}>
        <Card
          title="Editor"
          actions={<span role="status">{query.data && <Badge state={query.data.valid ? 'valid' : 'invalid'} />}</span>}
        >
          <Form onSubmit={() => action.run(save)}>
            <Editor
              label="Definition"
              hint="YAML or JSON. Comments and layout are not stored. A schedule or a webhook gets the rights of whoever saves."
              rowsMin={14}
              value={draft.text}
              findings={findings}
              onInput={(text) => edit({ ...draft, text })}
            />
            <RefreshFailure query={query} subject="the check" />
            <ErrorNotice error={action.error} />
            <div class="row">
              <button class="primary" aria-disabled={action.isBusy}>
                {action.isBusy ? 'Working…' : 'Save'}
              </button>
              <button type="button" onClick={cancel}>
                Cancel
              </button>
            </div>
          </Form>
        </Card>
        {isOutdated && (
          <Card title="Their version">
            <div class="padded">
              <Code value={current.text} />
            </div>
          </Card>
        )}
      </div>
      {consent.reasons.length > 0 && (
        <CloseContext.Provider value={consent.clear}>
          <Dialog title="Items can be handled again" label="Save anyway" variant="danger" onSubmit={save}>
            <ConsentNotices reasons={consent.reasons} />
            <p>
              Nothing has been saved. To keep what the workflow remembers, close this dialog, and restore the names and
              the expressions that the warnings mention.
            </p>
          </Dialog>
        </CloseContext.Provider>
      )}
      {result?.valid && <StepGraph steps={result.steps} />}
    </>
  )
}

type Validation = Output<'workflow.validate'>

/** The last result stays while the next one loads, so that the findings do not flicker. */
function useValidation(
  storedName: string | undefined,
  text: string,
): { query: Query<Validation>; result?: Validation; findings: Finding[] } {
  const definition = useDebounced(text, 400)
  const name = storedName ?? (nameIn(definition) || 'unnamed')
  const query = useQuery('workflow.validate', { name, definition }, { everyMs: 60_000 })
  const last = useRef(query.data)
  last.current = query.error ? undefined : (query.data ?? last.current)
  const { problems = [], warnings = [] } = last.current ?? {}
  const findings = [
    ...problems.map(({ line, path, message }) => ({ line, message: path ? `${path}: ${message}` : message })),
    ...warnings.map((warning) => ({ ...locate(warning), isWarning: true })),
  ]
  return { query: definition === text ? query : {}, result: last.current, findings }
}
