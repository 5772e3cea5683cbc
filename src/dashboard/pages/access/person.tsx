/** The fields that a new key and an invitation share. */
import type { VNode } from 'preact'
import { useState } from 'preact/hooks'
import type { Output } from '../../client/operations.ts'
import { useQuery } from '../../client/query.ts'
import { Field, type FormValues } from '../../components/forms.tsx'

export function personOf({ name = '', roles = '', heritage }: FormValues): {
  name: string
  roles: string[]
  fresh?: boolean
} {
  return {
    name: name.trim(),
    roles: roles.split(',').flatMap((role) => role.trim() || []),
    fresh: heritage === undefined ? undefined : heritage === 'fresh',
  }
}

export function PersonFields(): VNode {
  const [name, setName] = useState('')
  const held = useQuery('key.holdings', name === '' ? null : { name }).data
  const leaves = held?.isActive === false ? held.leaves : []
  return (
    <>
      <Field label="Name" hint="Identifies the caller in the audit log.">
        <input name="name" required onChange={({ currentTarget }) => setName(currentTarget.value.trim())} />
      </Field>
      <Field label="Roles" hint="client, viewer, operator, admin or your own roles, separated by commas.">
        <input name="roles" required placeholder="client" />
      </Field>
      <Holdings title="An earlier key of this name has left" holdings={leaves} />
      {leaves.length > 0 && (
        <Field label="The new key">
          <select name="heritage">
            <option value="fresh">is another person's, and gets none of it</option>
            <option value="inherit">is the same person's, and takes it over</option>
          </select>
        </Field>
      )}
    </>
  )
}

export function Holdings({
  title,
  holdings = [],
}: {
  title: string
  holdings?: Output<'key.holdings'>['leaves'] | undefined
}): VNode | null {
  if (holdings.length === 0) return null
  return (
    <p>
      <strong>{title}:</strong> {holdings.map(({ text }) => text).join('; ')}.
    </p>
  )
}
