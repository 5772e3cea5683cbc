/** The servers and groups that the user may use, from which they choose for their clients. */
import type { VNode } from 'preact'
import type { Output } from '../../client/operations.ts'
import { Card } from '../../components/layout.tsx'
import { Table } from '../../components/table.tsx'
import type { Choice } from '../../core/client-steps.ts'

type Props = Output<'offer.show'> & { choice: Choice; onChange: (choice: Choice) => void }

export function Offer({ servers, groups, choice, onChange }: Props): VNode {
  const rows = [
    ...servers.map((each) => ({ ...each, kind: 'servers' as const, about: each.description })),
    ...groups.map((each) => ({ ...each, kind: 'groups' as const, about: `A group from ${each.servers.join(', ')}` })),
  ]
  const toggle = ({ kind, name }: (typeof rows)[number]): void => {
    const others = choice[kind].filter((each) => each !== name)
    onChange({ ...choice, [kind]: choice[kind].includes(name) ? others : [...others, name] })
  }
  return (
    <Card title="Choose your tools">
      <Table
        rows={rows}
        keyOf={({ kind, name }) => `${kind} ${name}`}
        numeric={['Tools']}
        empty={<p class="padded">The cluster has no server that you may use.</p>}
        columns={{
          Name: (row) => (
            <label>
              <input type="checkbox" checked={choice[row.kind].includes(row.name)} onChange={() => toggle(row)} />
              {row.name}
            </label>
          ),
          Description: ({ about }) => about,
          Tools: ({ tools }) => tools,
        }}
      />
      <div class="stack padded">
        <label>
          <input
            type="checkbox"
            checked={choice.search}
            onChange={() => onChange({ ...choice, search: !choice.search })}
          />
          Tool search: two tools that find and call the others
        </label>
        <p>The steps below follow your choice. To undo an earlier one, run "quorate connect --all".</p>
      </div>
    </Card>
  )
}
