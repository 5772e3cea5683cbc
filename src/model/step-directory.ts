/** The directory that holds the directories of a server's workflow steps. A sandbox lets the server write to it. */
export function stepsDirectory(dataDir: string, server: string): string {
  return `${dataDir}/steps/${server}`
}
