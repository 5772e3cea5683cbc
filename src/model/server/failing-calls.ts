/** What the status, the alert and `server show` say of a server whose calls all fail. */
export function describeFailingCalls(server: string): { message: string; advice: string } {
  return {
    message: `server ${server} runs, but all its recent tool calls have failed`,
    advice: `Read the errors with "quorate call list --server ${server} --outcome failed". Something that it needs may be down, or its callers may send bad arguments.`,
  }
}
