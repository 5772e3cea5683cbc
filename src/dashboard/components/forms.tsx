/** Labelled controls, and the dialog that confirms a change. */
import { signal } from '@preact/signals'
import { cloneElement, createContext, type ComponentChildren, type VNode } from 'preact'
import { useContext, useEffect, useId, useLayoutEffect, useRef, useState } from 'preact/hooks'
import { call } from '../client/api.ts'
import type { Input, OperationName, Output } from '../client/operations.ts'
import { useAction } from '../client/query.ts'
import { rememberPage } from '../client/router.ts'
import { may } from '../client/session.ts'
import { ConsentNotices, useConsent } from './consent.tsx'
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
  action,
  children,
}: {
  label: string
  note?: string
  hint?: string
  action?: ComponentChildren
  children: VNode
}): VNode {
  const id = useId()
  return (
    <div class="field">
      <div class="row">
        <label for={id}>{label}</label>
        {(note || action) && <small class="grow">{note}</small>}
        {action}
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
  input: (values: FormValues) => Input<Name> | Promise<Input<Name>>
  label: string
  /** What the action applies to; follows the label in the dialog's title. */
  subject?: string
  /** Shown after a success. */
  done: string | ((output: Output<Name>) => string)
  /** Not called if the user has left the page. */
  onDone?: (output: Output<Name>) => void
  variant?: Variant
  /** The consequences of the action, and any fields that it needs. */
  children: ComponentChildren
}

export const toast = signal('')

/** A button that asks for confirmation and calls an operation. It is absent if the user's role lacks the operation. */
export function ActionButton<Name extends OperationName>(props: ActionProps<Name>): VNode {
  const { operation, label, variant } = props
  return (
    <DialogButton needs={operation} label={label} variant={variant}>
      <ActionDialog {...props} />
    </DialogButton>
  )
}

function ActionDialog<Name extends OperationName>(props: ActionProps<Name>): VNode {
  const { operation, input, label, subject = '', variant, done } = props
  const { reasons, send } = useConsent()
  const submit = async (values: FormValues): Promise<'stay' | void> => {
    const isOnPage = rememberPage()
    const given = await input(values)
    const output = await send((confirm) => call(operation, confirm ? { ...given, confirm } : given))
    if (output === null) return 'stay'
    toast.value = typeof done === 'string' ? done : done(output)
    if (isOnPage()) props.onDone?.(output)
  }
  return (
    <Dialog
      title={`${label} ${subject}`}
      label={reasons.length > 0 ? `${label} anyway` : label}
      variant={variant}
      onSubmit={submit}
    >
      {props.children}
      <ConsentNotices reasons={reasons} />
    </Dialog>
  )
}

type Variant = 'primary' | 'danger'

export const CloseContext = createContext<(() => void) | undefined>(undefined)

/** Mounts its children, which render a `Dialog`, on a click. It is absent if the user's role lacks the operation. */
export function DialogButton(props: {
  needs: OperationName
  label: string
  variant?: Variant
  children: ComponentChildren
}): VNode | null {
  const [isOpen, setOpen] = useState(false)
  if (!may(props.needs)) return null
  return (
    <>
      <button type="button" class={props.variant} onClick={() => setOpen(true)}>
        {props.label}
      </button>
      {isOpen && <CloseContext.Provider value={() => setOpen(false)}>{props.children}</CloseContext.Provider>}
    </>
  )
}

type DialogProps = {
  title: string
  /** The text of the submit button. */
  label: string
  variant?: Variant
  isWide?: boolean
  /** Closing would lose the user's work, so it asks first. Any input in a control has the same effect. */
  isEdited?: boolean
  /** The dialog closes after a success, unless the result is `stay`. */
  onSubmit: (values: FormValues) => Promise<'stay' | void>
  /** Submits once as soon as the dialog opens, for a first step that changes nothing. */
  submitsOnOpen?: boolean
  children: ComponentChildren
}

export function Dialog({ title, label, variant = 'primary', ...props }: DialogProps): VNode {
  const dialog = useRef<HTMLDialogElement>(null)
  const action = useAction()
  const submit = async (values: FormValues): Promise<void> => {
    const result = await props.onSubmit(values).catch((error: Error) => {
      // The dialog may be gone by now, and a failure must still be seen.
      if (dialog.current?.open !== true) toast.value = `${label}: ${error.message}`
      throw error
    })
    if (result !== 'stay') dialog.current?.close()
  }
  const [submissions, setSubmissions] = useState(0)
  // A preview or a warning appears below the fields, and must be seen before the user submits again.
  useLayoutEffect(() => {
    if (submissions > 0) dialog.current?.scrollTo(0, dialog.current.scrollHeight)
  }, [submissions])
  const hasInput = useRef(false)
  const mayClose = (): boolean => !(props.isEdited || hasInput.current) || confirm('Discard your changes?')
  // A browser does not let a page refuse two `cancel` events in a row, so the key must not cause one.
  const handleEscape = (event: KeyboardEvent): void => {
    if (event.key !== 'Escape' || event.isComposing) return
    event.preventDefault()
    if (mayClose()) dialog.current?.close()
  }
  useLayoutEffect(() => {
    dialog.current?.showModal()
    if (props.submitsOnOpen) action.run(() => submit({}))
  }, [])
  return (
    <dialog
      ref={dialog}
      class={props.isWide ? 'wide' : undefined}
      aria-label={title}
      onClose={useContext(CloseContext)}
      onInput={() => (hasInput.current = true)}
      onKeyDown={handleEscape}
      onCancel={(event) => mayClose() || event.preventDefault()}
    >
      <Form onSubmit={(values) => action.run(() => submit(values).then(() => setSubmissions(submissions + 1)))}>
        <h2>{title}</h2>
        {props.children}
        <div class="stack dialog-end">
          <ErrorNotice error={action.error} />
          <div class="row end">
            <button type="button" onClick={() => mayClose() && dialog.current?.close()}>
              Close
            </button>
            <button class={variant} aria-disabled={action.isBusy}>
              {action.isBusy ? 'Working…' : label}
            </button>
          </div>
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
