/** Copies text to the clipboard. */
import type { VNode } from 'preact'
import { useRef } from 'preact/hooks'
import { toast } from './forms.tsx'
import { Code } from './layout.tsx'

/** The caller selects the text first, so that the user can still copy it if the browser refuses. */
export async function copySelected(text: string): Promise<void> {
  try {
    await navigator.clipboard.writeText(text)
    toast.value = 'Copied'
  } catch {
    // Browsers offer the clipboard only over HTTPS and on loopback.
    toast.value = 'The browser refused the clipboard. The text is selected; copy it with the keyboard.'
  }
}

export function CodeToCopy({ value, label }: { value: string; label?: string }): VNode {
  const host = useRef<HTMLDivElement>(null)
  const copy = (): void => {
    const code = host.current?.querySelector('pre')
    if (code) getSelection()?.selectAllChildren(code)
    void copySelected(value)
  }
  return (
    <div class="field" ref={host}>
      <Code label={label} value={value} />
      <div>
        <button type="button" onClick={copy}>
          Copy
        </button>
      </div>
    </div>
  )
}
