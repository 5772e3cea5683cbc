/** What the running tools of a run report about their progress. */
import type { VNode } from 'preact'
import { amountAndMessage } from '../../../std/text/progress.ts'
import { Card, Facts } from '../../components/layout.tsx'
import type { RunTask } from '../../core/tasks.ts'

const tasksShown = 10

export function ToolProgress({ tasks }: { tasks: readonly RunTask[] }): VNode | null {
  const reporting = tasks.filter(({ progress }) => progress !== undefined).slice(0, tasksShown)
  if (reporting.length === 0) return null
  return (
    <Card title="Progress">
      <div class="padded">
        <Facts facts={Object.fromEntries(reporting.map((task) => [task.key, <Bar key={task.key} task={task} />]))} />
      </div>
    </Card>
  )
}

function Bar({ task }: { task: RunTask }): VNode {
  const { progress, total, message } = task.progress ?? {}
  if (progress === undefined || !total) return <>{amountAndMessage({ progress, message })}</>
  return (
    <>
      <progress aria-label={task.key} value={progress} max={total} /> {message}
    </>
  )
}
