/** Writes control characters, except newline and tab, as `\u001b`. Inside a JSON string, the value stays the same. */
export function escapeControls(text: string): string {
  return text.replaceAll(/(?![\n\t])\p{Cc}/gu, (control) => `\\u${control.charCodeAt(0).toString(16).padStart(4, '0')}`)
}
