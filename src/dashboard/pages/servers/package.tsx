/** A server's package, and the progress or failure of its install. */
import type { VNode } from 'preact'
import type { ServerDetail } from '../../client/operations.ts'
import { Card, Code, Facts } from '../../components/layout.tsx'
import { Notice } from '../../components/status.tsx'
import { formatBytes, formatTime } from '../../core/format.ts'

type InstallView = NonNullable<ServerDetail['install']>
type PackageView = NonNullable<ServerDetail['package']>

export function InstallNotice({ install }: { install: InstallView }): VNode {
  const { status, node, step, startedAt, attempts = 1, error, output } = install
  const where = node === null ? '' : ` on ${node}`
  const headlines = {
    waiting: 'The package is waiting for a node to install it',
    installing: `Installing the package${where}${step === null ? '' : `: ${step}`}`,
    failed: `The install failed${where}: ${error}`,
  }
  return (
    <Notice tone={status === 'failed' ? 'bad' : 'busy'}>
      {headlines[status]}
      {startedAt !== null && (
        <small class="block">
          {attempts > 1 ? `Attempt ${attempts} started` : 'Started'} {formatTime(startedAt)}
        </small>
      )}
      {status !== 'failed' && error !== null && <small class="block">The last attempt failed: {error}</small>}
      {output.length > 0 && <Code value={output.join('\n')} />}
    </Notice>
  )
}

export function PackageCard({ view }: { view: PackageView }): VNode {
  return (
    <Card title="Package">
      <div class="padded">
        <Facts
          facts={{
            Code: view.name === null ? 'an upload' : packageName(view),
            Digest: <code title={view.digest}>{view.digest.slice(0, 12)}</code>,
            Size: formatBytes(view.bytes),
            ...(view.dependencies && {
              Dependencies: `from ${view.dependencies.source}, ${formatBytes(view.dependencies.bytes)}`,
            }),
            'Ready on': view.nodes.join(', ') || 'no node yet',
          }}
        />
      </div>
    </Card>
  )
}

export const packageName = ({ name, version, digest }: PackageView): string =>
  name === null ? `upload ${digest.slice(0, 12)}` : `${name} ${version}`
