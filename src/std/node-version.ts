/** Why this Node.js cannot run Quorate, or null. It would otherwise fail later, at some function that it lacks. */
export function nodeVersionProblem(): string | null {
  const [major = 0, minor = 0] = process.versions.node.split('.').map(Number)
  if (major > 26 || (major === 26 && minor >= 15)) return null
  return `Quorate needs Node.js 26.15 or later, but ${process.execPath} is ${process.versions.node}`
}
