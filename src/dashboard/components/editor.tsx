/** A text area with line numbers, and a list of findings that lead to their lines. */
import type { VNode } from 'preact'
import { useId, useRef } from 'preact/hooks'
import { Badge } from './status.tsx'

export type Finding = { readonly line: number; readonly message: string; readonly isWarning?: boolean }

type EditorProps = {
  label: string
  value: string
  onInput: (value: string) => void
  hint?: string
  findings?: readonly Finding[]
  rowsMin?: number
}

const lineHeight = 21

export function Editor({ label, value, onInput, hint, findings = [], rowsMin = 8 }: EditorProps): VNode {
  const id = useId()
  const area = useRef<HTMLTextAreaElement>(null)
  const lines = value.split('\n')
  const select = (line: number): void => {
    const start = lines.slice(0, line - 1).reduce((sum, { length }) => sum + length + 1, 0)
    area.current?.focus()
    area.current?.setSelectionRange(start, start + (lines[line - 1]?.length ?? 0))
    area.current?.closest('.editor')?.scrollTo(0, (line - 5) * lineHeight)
  }
  return (
    <div class="field">
      <label for={id}>{label}</label>
      <div class="editor">
        <div>
          {findings.map(({ line, isWarning }, index) => (
            <mark key={index} class={isWarning ? 'warn' : 'bad'} style={{ '--line-number': String(line) }} />
          ))}
          <pre aria-hidden="true">{lines.map((_, index) => index + 1).join('\n')}</pre>
          <textarea
            id={id}
            ref={area}
            wrap="off"
            autocapitalize="off"
            rows={Math.max(rowsMin, lines.length + 1)}
            value={value}
            aria-invalid={findings.some(({ isWarning }) => !isWarning)}
            aria-describedby={`${id}-hint`}
            onInput={(event) => onInput(event.currentTarget.value)}
          />
        </div>
      </div>
      <small id={`${id}-hint`}>{hint}</small>
      <ul class="findings" aria-label="Findings" aria-live="polite">
        {findings.map(({ line, message, isWarning }, index) => (
          <li key={index}>
            <Badge state={isWarning ? 'warning' : 'error'} tone={isWarning ? 'warn' : 'bad'} />
            <span>
              <button type="button" class="link" onClick={() => select(line)}>
                Line {line}
              </button>{' '}
              {message}
            </span>
          </li>
        ))}
      </ul>
    </div>
  )
}
