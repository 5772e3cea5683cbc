/** Shows the advice that a node has worded for a terminal. */
import type { VNode } from 'preact'
import { link } from '../client/router.ts'

const commandPattern = /"(quorate [^"]+)"(?: and "quorate server logs [^"]+")?/

/** A node's advice, with the commands that it quotes as code. A server's page stands in for its status and its logs. */
export function WithCommands({ text }: { text: string }): VNode {
  return <>{text.split(commandPattern).map((part, index) => (index % 2 === 1 ? commandOf(part, index) : part))}</>
}

function commandOf(command: string, key: number): VNode {
  const server = /^quorate server (?:show|logs) (\S+)$/.exec(command)?.[1]
  return server === undefined ? (
    <code key={key}>{command}</code>
  ) : (
    <a key={key} href={link('servers', server)}>
      <u>the server’s page</u>
    </a>
  )
}
