/** The MCP logging levels, named as in RFC 5424. */
/** From most to least verbose. The list positions are stored on disk. */
export const logLevels = ['debug', 'info', 'notice', 'warning', 'error', 'critical', 'alert', 'emergency'] as const
export type LogLevel = (typeof logLevels)[number]

export function isLogLevel(value: unknown): value is LogLevel {
  return logLevels.some((level) => level === value)
}
