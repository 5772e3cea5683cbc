import type { VNode } from 'preact'
import { partsOfMessage } from '../core/message-text.ts'

/** Plain text whose http and https URLs are links. */
export function LinkedText({ text: message = '' }: { text: string | undefined }): VNode {
  return (
    <>
      {partsOfMessage(message).map(({ text, isLink }, index) =>
        isLink ? (
          <a key={index} href={text} target="_blank" rel="noopener noreferrer">
            <u>{text}</u>
          </a>
        ) : (
          text
        ),
      )}
    </>
  )
}
