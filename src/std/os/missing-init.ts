import { readProc } from './process-tree.ts'

/**
 * Process 1 inherits the orphans of servers. Node.js never reaps them, and neither does npm, which may have started
 * this node.
 */
export function missingInitWarning(pid = process.pid, read: (file: string) => string = readProc): string | null {
  const parentOf = (child: number): number => Number(/^PPid:\s*(\d+)/m.exec(read(`${child}/status`))?.[1])
  const isNear = (): boolean => parentOf(pid) === 1 || parentOf(parentOf(pid)) === 1
  const isUnderNode = (): boolean => /^(?:node|npm|npx|pnpm|yarn|MainThread)\b/.test(read('1/comm')) && isNear()
  if (pid !== 1 && !isUnderNode()) return null
  return `${pid === 1 ? 'this node is process 1' : 'process 1 is not an init'}, so nothing reaps the processes that servers leave behind, and zombies will gather; start it under an init, as with "docker run --init" or tini`
}
