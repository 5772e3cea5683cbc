/** Labelled controls, and the dialog that confirms a change. */
import { signal } from '@preact/signals'
import { cloneElement, type ComponentChildren, type VNode } from 'preact'
import { useEffect, useId, useLayoutEffect, useRef, useState } from 'preact/hooks'
import { call } from '../client/api.ts'
import type { Input, OperationName, Output } from '../client/operations.ts'
import { useAction } from '../client/query.ts'
import { rememberPage } from '../client/router.ts'
import { may } from '../client/session.ts'
import { ErrorNotice } from './status.tsx'

export type FormValues = Readonly<Record<string, string | undefined>>

export function Form({
  onSubmit,
  children,
}: {
  onSubmit: (values: FormValues) => void
  children: ComponentChildren
}): VNode {
  const submit = (event: Event): void => {
    event.preventDefault()
    onSubmit(Object.fromEntries(new FormData(event.target as HTMLFormElement)) as FormValues)
  }
  return (
    <form
      class="stack padded"
      autocomplete="off"
      spellcheck={false}
      onSubmit={submit}
      onClick={ignoreSecondClick}
      onKeyDown={handleEnter}
    >
      {children}
    </form>
  )
}

/** A fast request ends between the two clicks of a double click, so the busy state alone does not prevent a repeat. */
function ignoreSecondClick(event: MouseEvent): void {
  if (event.detail > 1 && event.target instanceof HTMLButtonElement) event.preventDefault()
}

/** Ctrl+Enter submits from a text area. A held key never submits: it may be the one that opened the dialog. */
function handleEnter(event: KeyboardEvent): void {
  const { key, ctrlKey, metaKey, repeat, target } = event
  if (key !== 'Enter') return
  if (target instanceof HTMLTextAreaElement) {
    if ((ctrlKey || metaKey) && !repeat) target.form?.requestSubmit()
  } else if (repeat) event.preventDefault()
}

export function Field({
  label,
  note,
  hint,
  children,
}: {
  label: string
  note?: string
  hint?: string
  children: VNode
}): VNode {
  const id = useId()
  return (
    <div class="field">
      <div class="row">
        <label for={id}>{label}</label>
        <small>{note}</small>
      </div>
      {cloneElement(children, { id, 'aria-describedby': hint ? `${id}-hint` : undefined })}
      {hint && <small id={`${id}-hint`}>{hint}</small>}
    </div>
  )
}

export function Segments({
  label,
  options,
  value,
  onChange,
}: {
  label: string
  options: readonly string[]
  value: string
  onChange: (value: string) => void
}): VNode {
  return (
    <div class="segments" role="group" aria-label={label}>
      {options.map((option) => (
        <button
          key={option}
          type="button"
          aria-pressed={option === value}
          onClick={() => option !== value && onChange(option)}
        >
          {option}
        </button>
      ))}
    </div>
  )
}

type ActionProps<Name extends OperationName> = {
  operation: Name
  input: (values: FormValues) => Input<Name>
  label: string
  /** What the action applies to; follows the label in the dialog's title. */
  subject?: string
  /** Shown after a success. */
  done: string
  /** Not called if the user has left the page. */
  onDone?: (output: Output<Name>) => void
  variant?: 'primary' | 'danger'
  /** The consequences of the action, and any fields that it needs. */
  children: ComponentChildren
}

export const toast = signal('')

/** A button that asks for confirmation and calls an operation. It is absent if the user's role lacks the operation. */
export function ActionButton<Name extends OperationName>(props: ActionProps<Name>): VNode | null {
  const [isOpen, setOpen] = useState(false)
  if (!may(props.operation)) return null
  return (
    <>
      <button type="button" class={props.variant} onClick={() => setOpen(true)}>
        {props.label}
      </button>
      {isOpen && <ActionDialog {...props} onClose={() => setOpen(false)} />}
    </>
  )
}

function ActionDialog<Name extends OperationName>(props: ActionProps<Name> & { onClose: () => void }): VNode {
  const { operation, input, label, subject = '', variant = 'primary' } = props
  const dialog = useRef<HTMLDialogElement>(null)
  const action = useAction()
  useLayoutEffect(() => dialog.current?.showModal(), [])
  const submit = async (values: FormValues): Promise<void> => {
    const isOnPage = rememberPage()
    const output = await call(operation, input(values)).catch((error: Error) => {
      // The dialog may be gone by now, and a failure must still be seen.
      if (dialog.current?.open !== true) toast.value = `${label}: ${error.message}`
      throw error
    })
    dialog.current?.close()
    toast.value = props.done
    if (isOnPage()) props.onDone?.(output)
  }
  return (
    <dialog ref={dialog} aria-label={`${label} ${subject}`} onClose={props.onClose}>
      <Form onSubmit={(values) => action.run(() => submit(values))}>
        <h2>
          {label} {subject}
        </h2>
        {props.children}
        <ErrorNotice error={action.error} />
        <div class="row end">
          <button type="button" onClick={() => dialog.current?.close()}>
            Close
          </button>
          <button class={variant} aria-disabled={action.isBusy}>
            {action.isBusy ? 'Working…' : label}
          </button>
        </div>
      </Form>
    </dialog>
  )
}

export function Toast(): VNode {
  useEffect(() => {
    const timer = setTimeout(() => (toast.value = ''), 6000)
    return () => clearTimeout(timer)
  }, [toast.value])
  return (
    <div role="status" class="toast">
      {toast.value && <p>{toast.value}</p>}
    </div>
  )
}
