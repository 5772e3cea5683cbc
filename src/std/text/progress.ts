/** The words for the progress of a tool, which the CLI and the dashboard share. */
type Progress = { readonly progress?: number | undefined; readonly message?: string | undefined }

/** A tool's progress without a total. A message such as "512 bytes" has the amount already. */
export function amountAndMessage({ progress, message }: Progress): string {
  if (message?.startsWith(`${progress} `) === true) return message
  return [progress, message].filter((part) => part !== undefined).join(' ')
}
