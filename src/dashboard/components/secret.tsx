/** Shows a secret that the node returns only once. It lives in the page's memory until it is dismissed. */
import type { ComponentChildren, VNode } from 'preact'
import { useEffect, useRef } from 'preact/hooks'
import { copySelected } from './copy.tsx'
import { Field } from './forms.tsx'
import { Card } from './layout.tsx'

type SecretProps = {
  title: string
  label?: string
  secret: string
  onDismiss: () => void
  children?: ComponentChildren
}

export function NewSecret({ title, label = 'Secret', secret, onDismiss, children }: SecretProps): VNode {
  const host = useRef<HTMLDivElement>(null)
  const select = (): void => host.current?.querySelector('input')?.select()
  useEffect(select, [secret])
  const copy = (): void => {
    select()
    void copySelected(secret)
  }
  return (
    <Card title={title}>
      <div class="stack padded" ref={host}>
        <Field label={label} hint="Copy it now. It cannot be shown again.">
          <input readOnly value={secret} />
        </Field>
        {children}
        <div class="row">
          <button type="button" class="primary" onClick={copy}>
            Copy
          </button>
          <button type="button" onClick={onDismiss}>
            Done
          </button>
        </div>
      </div>
    </Card>
  )
}
