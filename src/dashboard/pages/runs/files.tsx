/** The output files of a step, as download links. */
import type { VNode } from 'preact'
import { useState } from 'preact/hooks'
import { download, urlOf } from '../../client/api.ts'
import type { Task } from '../../client/operations.ts'
import { apiKey } from '../../client/session.ts'
import { Notice } from '../../components/status.tsx'
import { formatBytes } from '../../core/format.ts'

type Props = { id: string; step: string; files: NonNullable<Task['files']> }

export function StepFiles({ id, step, files }: Props): VNode {
  const [notice, setNotice] = useState<{ tone: 'busy' | 'warn'; text: string } | null>(null)

  /** A link cannot carry the key, so the page fetches the file itself if it has one. */
  async function save(event: Event, name: string): Promise<void> {
    if (apiKey.peek() === '') return
    event.preventDefault()
    setNotice({ tone: 'busy', text: `Downloading ${name}…` })
    try {
      await download('run.download', { id, step, name }, name)
      setNotice(null)
    } catch (error) {
      setNotice({ tone: 'warn', text: `Cannot download ${name}: ${(error as Error).message}` })
    }
  }

  return (
    <div>
      <h3>Files</h3>
      {files.map(({ name, bytes }) => (
        <div key={name}>
          <a
            href={urlOf('run.download', { id, step, name }).href}
            download={name}
            onClick={(event) => void save(event, name)}
          >
            {name}
          </a>{' '}
          <small>{formatBytes(bytes)}</small>
        </div>
      ))}
      {notice && <Notice tone={notice.tone}>{notice.text}</Notice>}
    </div>
  )
}
