import type { VNode } from 'preact'

/** A node's advice, with the commands that it quotes as code. */
export function WithCommands({ text }: { text: string }): VNode {
  return (
    <>
      {text.split(/"(quorate [^"]+)"/).map((part, index) => (index % 2 === 1 ? <code key={index}>{part}</code> : part))}
    </>
  )
}
